package backup

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// Restored is the initial state of a Region that is restored from a backup.
type Restored struct {
	rebirth.Prepared
	Survey  Survey
	Keyring string // the place that had the ring
}

// Find returns an error unless a key ring of the backup's cluster and Region can be opened.
func (r *Rings) Find(info Info) error {
	_, err := r.candidates(info)
	return err
}

// Restore replays backup info into a new snapshot file at the path to. That needs the key ring that wrapped the
// backup's key material. Several of the saved rings may fit, because every recovery of a Region creates a new
// one. Restore tries each on a temporary file, and keeps the result in which the most material was unwrapped.
//
// A ring that merely lacks a wrapping key loses that material. One that has a different key in its place
// is wrong. If all rings are wrong, Restore falls back to a partial restore with the nearest match,
// provided that r.Partial allows it.
func (r *Rings) Restore(info Info, to string, o statedb.RewriteOptions) (best Restored, err error) {
	candidates, err := r.candidates(info)
	if err != nil {
		return best, err
	}
	var (
		bestSource source    // the ring that produced best
		nearest    wrongRing // the one that unwrapped the most
	)
	temp := to + ".candidate"
	for _, candidate := range candidates {
		restored, err := r.replay(info, temp, candidate, o)
		if errors.Is(err, rebirth.ErrWrongRing) {
			firstWrong := nearest.err == nil
			if firstWrong || restored.Unwrapped > nearest.begun.Unwrapped {
				nearest = wrongRing{source: candidate, begun: restored.Prepared, err: err}
			}
			continue
		}
		if err != nil {
			return best, fmt.Errorf("%s: %w", info.File, err)
		}
		firstFit := bestSource.ring == nil
		if firstFit || restored.Unwrapped > best.Unwrapped {
			best, bestSource = restored, candidate
			err = os.Rename(temp, to)
		} else {
			err = os.Remove(temp)
		}
		if err != nil {
			return best, fmt.Errorf("%s: %w", info.File, err)
		}
		if len(best.Lost) == 0 {
			break
		}
	}
	if bestSource.ring == nil { // every ring was wrong
		best, err = r.restorePartially(info, to, nearest, o)
		if err != nil {
			return best, fmt.Errorf("%s: %w", info.File, err)
		}
	}
	if len(best.Lost) > 0 && len(r.unopenedFor(info)) > 0 && !r.Partial {
		return best, fmt.Errorf("%s: one key ring cannot be opened: %w. Remove the cause, or add --partial to restore "+
			"everything but the key material of:%s", info.File, r.failure[info.Region], ListKeys(best.Survey.LostKeys))
	}
	return best, nil
}

// wrongRing is a key ring that fails to decrypt some of a backup's key material.
type wrongRing struct {
	source source
	begun  rebirth.Prepared
	err    error
}

// restorePartially restores info without the key material that w cannot decrypt, if r.Partial allows it.
func (r *Rings) restorePartially(info Info, to string, w wrongRing, o statedb.RewriteOptions) (Restored, error) {
	if len(r.unopenedFor(info)) > 0 {
		w.err = fmt.Errorf("one key ring cannot be opened (%w), and with the others: %w", r.failure[info.Region], w.err)
	}
	if w.begun.Unwrapped == 0 {
		return Restored{}, w.err
	}
	if !r.Partial {
		keys := KeyARNs(info.Region, slices.Collect(maps.Values(w.begun.WrongLeaves)))
		return Restored{}, fmt.Errorf("%w. If that ring is lost, add --partial to restore everything but the key "+
			"material of:%s",
			w.err, ListKeys(keys))
	}
	o.HasLeaf = func(leaf uint64) bool {
		_, wrong := w.begun.WrongLeaves[leaf]
		return !wrong
	}
	return r.replay(info, to, w.source, o)
}

// replay restores info with one key ring.
func (r *Rings) replay(info Info, to string, s source, o statedb.RewriteOptions) (Restored, error) {
	restored := Restored{Keyring: s.place}
	o.Inspect = func(state rows.Reader) { restored.Survey = SurveyState(state, info.Region) }
	err := withFile(r.ctx, info.File, func(in io.Reader) (err error) {
		restored.Prepared, err = rebirth.Prepare(in, to, s.ring, o, s.cluster)
		return err
	})
	return restored, err
}

// Try runs a trial restore of info.
func (r *Rings) Try(info Info) (Restored, error) { return r.trial(os.TempDir(), info) }
