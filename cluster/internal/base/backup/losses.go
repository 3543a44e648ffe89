package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
)

// This file determines the keys that a prune loses, and the backups that survive it.

// listLosses fills in the keys of each planned change. A deletion loses the key material that the
// Region's own backup does not recover in a trial restore, or that the Region no longer has.
func (p *PrunePlan) listLosses(ctx context.Context) error {
	var survivors map[materialID]bool
	if slices.ContainsFunc(p.Losses, func(l Loss) bool { return l.Action != actionShredRing }) {
		survivors, p.Refusal = p.survivors(ctx)
	}
	for i := range p.Losses {
		keys := []string{}
		for _, id := range p.doomed[i] {
			survives := survivors[id] && p.live.state.holds(id)
			if !survives || p.Losses[i].Action == actionShredRing {
				keys = append(keys, cmp.Or(p.keys[id], "material:"+hex.EncodeToString(id[:])))
			}
		}
		slices.Sort(keys)
		p.Losses[i].Keys = slices.Compact(keys)
	}
	return ctx.Err()
}

// survivors returns the key material that can still be restored after a prune, which deletes files
// inherited from a cluster that this one was restored or copied from. It runs trial restores of the
// Region's own backups, newest first, with only its own key rings, and returns what the first successful
// one recovers. It fails if none succeeds, or if a trial cannot run.
func (p *PrunePlan) survivors(ctx context.Context) (map[materialID]bool, error) {
	ledger, err := readLedger(p.m.Dir, p.m.Name)
	if err != nil {
		return nil, err
	}
	rings := p.ownRings(ctx)
	var firstFailure error
	newestFirst := slices.Insert(slices.Clone(p.catalog.Earlier[p.m.Name]), 0, p.catalog.Newest[p.m.Name])
	for _, b := range newestFirst {
		entry, listed := ledger.Files[b.File] // who wrote the file
		inherited := listed && p.owner.inheritedBackup(entry)
		if b.File == "" || inherited {
			continue
		}
		info, err := Inspect(ctx, b.File)
		if err == nil && info.ClusterID != p.owner.clusterID { // such as the backup that it was restored from
			continue
		}
		var recovered map[materialID]bool
		if err == nil {
			recovered, err = p.recovered(ctx, rings, info)
		}
		if err == nil {
			return recovered, nil
		}
		// An error such as a full disk says nothing about the backup, unlike damage or a missing file.
		if inconclusive(err) && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("nothing can be pruned, because the trial restore of %s cannot run: %w", b.File, err)
		}
		firstFailure = cmp.Or(firstFailure, err)
	}
	if firstFailure == nil {
		return nil, usagef("%s has no backup of its own, so the inherited ones are all it has: "+
			"run `meridian backup` first", p.m.Name)
	}
	return nil, usagef("%s has no backup of its own that restores without the inherited files (%v): "+
		"run `meridian backup --keyring DIRECTORY` first", p.m.Name, firstFailure)
}

// ownRings returns the Region's key ring copies that no prune changes.
func (p *PrunePlan) ownRings(ctx context.Context) *Rings {
	rings := NewRings(ctx, nil)
	rings.byRegion[p.m.Name] = nil
	for _, dir := range p.m.knownRingDirs(p.catalog) {
		copies, _, _ := readCopies(dir)
		for _, c := range copies {
			if c.Region == p.m.Name && p.owner.inRingDir(dir).keepsCurrent(c.origin()) {
				rings.addDir(p.m.Name, source{place: dir, manifest: c.manifest, dirName: c.dirName}, c.path)
			}
		}
	}
	return rings
}

// recovered returns the key material that a trial restore of b recovers.
func (p *PrunePlan) recovered(ctx context.Context, rings *Rings, b Info) (map[materialID]bool, error) {
	if len(rings.load(b.Region)) == 0 && rings.failure[b.Region] == nil {
		return nil, errors.New("it has not saved its key ring")
	}
	restored, err := rings.trial(string(p.m.Dir), b)
	if err != nil {
		return nil, err
	}
	state, err := p.stateOf(ctx, b.File)
	if err != nil || state == nil {
		return nil, cmp.Or(err, fmt.Errorf("%s changed during its trial restore", b.File))
	}
	materials := map[materialID]bool{}
	for id := range state.leaves {
		materials[id] = true
	}
	for _, id := range restored.Lost {
		delete(materials, id)
	}
	return materials, nil
}

// stateOf returns the key material in a backup, or nil if the file is damaged or gone.
func (p *PrunePlan) stateOf(ctx context.Context, file string) (*inventory, error) {
	if state, ok := p.states[file]; ok {
		return state, nil
	}
	state, err := readBackupState(ctx, file)
	if err != nil {
		return nil, fmt.Errorf("cannot list the keys in %s: %w", file, err)
	}
	if state != nil {
		maps.Copy(p.keys, state.keys)
		// A prune reads many backups, so keep only what it needs.
		state = &inventory{clusterID: state.clusterID, region: state.region, life: state.life, leaves: state.leaves}
	}
	p.states[file] = state
	return state, nil
}

// readRemainingBackups sets p.live.backups, once. They are the files that stay at the schedule's place, whatever
// their names, and those at its former places.
func (p *PrunePlan) readRemainingBackups(ctx context.Context) error {
	if p.backupsRead {
		return nil
	}
	p.backupsRead = true
	for _, b := range p.backups {
		if !p.owner.related(b.origin) {
			continue
		}
		state, err := p.stateOf(ctx, b.path)
		if err != nil {
			return err
		}
		if state != nil {
			p.live.backups = append(p.live.backups, state)
		}
	}
	for _, place := range p.places() {
		entries, _ := list(ctx, place) // a former place may be gone
		for _, e := range entries {
			surveyed := e.region == p.m.Name && p.m.Schedule != nil && place == strings.TrimRight(p.m.Schedule.To, "/")
			if surveyed || (e.region != "" && e.region != p.m.Name) {
				continue
			}
			if state, _ := p.stateOf(ctx, e.path); state != nil { // the file may be anything
				p.live.backups = append(p.live.backups, state)
			}
		}
	}
	return ctx.Err()
}

// places returns the current and former places of the schedule.
func (p *PrunePlan) places() (places []string) {
	if p.m.Schedule != nil {
		places = append(places, strings.TrimRight(p.m.Schedule.To, "/"))
	}
	for _, former := range p.owner.Predecessors {
		if former.To != "" && !slices.Contains(places, former.To) {
			places = append(places, former.To)
		}
	}
	return places
}

// wrappedBy returns the key material that a key ring copy is known to decrypt: what its index and the
// remaining backups list, and what the Region's log lists of their shared history.
func (p *PrunePlan) wrappedBy(ctx context.Context, r retainedRing) ([]indexEntry, error) {
	if err := p.readRemainingBackups(ctx); err != nil {
		return nil, err
	}
	entries := p.live.knownContents(r)
	end := p.live.divergence(r)
	for _, e := range p.live.state.wrapped {
		if e.Leaf < end {
			entries = append(entries, e)
		}
	}
	return slices.DeleteFunc(entries, func(e indexEntry) bool { return !r.ring.HasLeaf(e.Leaf) }), nil
}

// decryptedBy returns the IDs of the key material that wrappedBy finds.
func (p *PrunePlan) decryptedBy(ctx context.Context, r retainedRing) (ids []materialID, err error) {
	entries, err := p.wrappedBy(ctx, r)
	for _, e := range entries {
		ids = append(ids, e.ID)
	}
	return ids, err
}
