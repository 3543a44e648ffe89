package clients

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/judge/history"
)

// A register models a key's description in one Region as a read/write register, in which a unique
// value identifies each write. Writes are ordered only by real time, because a session token may be
// newer than the write that returned it.
type register struct {
	writes    map[string]*history.Entry // by description written
	ambiguous map[string]bool           // values written more than once, which identify no single write
	order     []*history.Entry          // acknowledged writes, by completion time
	complete  bool                      // the history includes CreateKey, and therefore every write
}

type keyAt struct{ Region, Key string }

// registers collects the writes to each key's description, by Region and key.
func registers(h *history.History) map[keyAt]*register {
	all := map[keyAt]*register{}
	for i := range h.Entries {
		e := &h.Entries[i]
		at, ok := written(e)
		if !ok || e.Outcome == history.Fault {
			continue
		}
		r := all[at]
		if r == nil {
			r = &register{writes: map[string]*history.Entry{}, ambiguous: map[string]bool{}}
			all[at] = r
		}
		r.complete = r.complete || e.Operation == "CreateKey"
		_, had := r.writes[e.Ask.Description]
		r.ambiguous[e.Ask.Description] = r.ambiguous[e.Ask.Description] || had
		r.writes[e.Ask.Description] = e
		if e.Outcome == history.OK {
			r.order = append(r.order, e)
		}
	}
	return all
}

// written returns the key whose description a request writes, and false if the request writes none.
func written(e *history.Entry) (keyAt, bool) {
	at := keyAt{e.Region, e.Ask.Key}
	switch e.Operation {
	case "CreateKey":
		at.Key = e.Answer.Key
	case "UpdateKeyDescription":
	default:
		return at, false
	}
	return at, at.Key != "" && !e.Ask.DryRun
}

// read returns the write that read e observed, and false unless that write is unique and
// acknowledged.
func (r *register) read(e *history.Entry) (*history.Entry, bool) {
	if r == nil {
		return nil, false
	}
	w, found := r.writes[e.Answer.Description]
	return w, found && !r.ambiguous[e.Answer.Description] && w.Outcome == history.OK
}

// isPhantom reports whether read e returned a value that no request had started to write by the
// time e completed.
func (r *register) isPhantom(e *history.Entry) bool {
	if r == nil || !r.complete {
		return false
	}
	w, found := r.writes[e.Answer.Description]
	return !found || !r.ambiguous[e.Answer.Description] && w.Start > e.End
}

// missed returns the first acknowledged write that a read failed to see: one that started after the
// observed write ended, and completed by the given time.
func (r *register) missed(observed *history.Entry, at int64) (*history.Entry, bool) {
	for _, w := range r.order {
		if w.End >= at {
			break
		}
		if w.Start > observed.End {
			return w, true
		}
	}
	return nil, false
}

// forEachRead calls do for each successful DescribeKey request, in order of completion.
func forEachRead(h *history.History, do func(e *history.Entry, at keyAt)) {
	for i := range h.Entries {
		if e := &h.Entries[i]; e.Operation == "DescribeKey" && e.Outcome == history.OK {
			do(e, keyAt{e.Region, e.Answer.Key})
		}
	}
}

// missedByToken returns the first acknowledged write that follows the observed write and is covered
// by the session token sent with read e.
func (r *register) missedByToken(observed, e *history.Entry) (*history.Entry, bool) {
	line, place, ok := history.ParseSessionToken(e.After)
	for _, w := range r.order {
		if !ok || w.End >= e.Start {
			break
		}
		in, seq, known := history.ParseSessionToken(w.Session)
		if w.Start > observed.End && known && in == line && seq <= place {
			return w, true
		}
	}
	return nil, false
}

// Sessions checks read-your-writes and monotonic reads for each client, and that each read reflects
// the session token sent with it. Reads at the eventual and bounded consistency levels are exempt
// unless they send a token.
func Sessions(h *history.History) Verdict {
	v := byClient(h)
	tokens := byToken(h)
	v.Checked += tokens.Checked
	v.Notes = tokens.Notes
	if v.Violation == "" {
		v.Violation, v.Example = tokens.Violation, tokens.Example
	}
	return v
}

// byToken checks that each read reflects every write covered by its session token, even a token
// obtained from another client.
func byToken(h *history.History) (v Verdict) {
	regs, without := registers(h), 0
	forEachRead(h, func(e *history.Entry, at keyAt) {
		observed, ok := regs[at].read(e)
		switch {
		case !ok:
			return
		case e.After == "":
			if e.Level == "session" {
				without++
			}
			return
		}
		v.Checked++
		if newer, ok := regs[at].missedByToken(observed, e); ok && v.Violation == "" {
			v.Violation = fmt.Sprintf("client %s read a description older than the session token that it sent", e.Client)
			v.Example = []history.Entry{*observed, *newer, *e}
		}
	})
	if v.Checked > 0 {
		v.Notes = append(v.Notes, fmt.Sprintf("%d reads were checked against their session token", v.Checked))
	}
	if without > 0 {
		v.Notes = append(v.Notes, fmt.Sprintf("%d session-level reads sent no token and were checked only against their client's earlier calls", without))
	}
	return v
}

// byClient checks that no client reads a value older than one that it previously wrote or read.
func byClient(h *history.History) Verdict {
	v := Verdict{Judge: "sessions"}
	regs := registers(h)
	type sight struct {
		client string
		at     keyAt
	}
	type seen struct{ write, how *history.Entry }
	known := map[sight]seen{}
	for i := range h.Entries {
		e := &h.Entries[i]
		if e.Outcome != history.OK || e.Level == "eventual" || strings.HasPrefix(e.Level, "bounded=") {
			continue
		}
		at, wrote := written(e)
		w := e
		if !wrote {
			at = keyAt{e.Region, e.Answer.Key}
			observed, ok := regs[at].read(e)
			if e.Operation != "DescribeKey" || !ok {
				continue
			}
			w = observed
			v.Checked++
		}
		had, before := known[sight{e.Client, at}]
		if before && w.End < had.write.Start && v.Violation == "" {
			v.Violation = fmt.Sprintf("client %s read a stale description after writing or reading a newer description", e.Client)
			v.Example = slices.CompactFunc([]history.Entry{*w, *had.write, *had.how, *e}, sameCall)
		}
		if !before || w.Start > had.write.Start {
			known[sight{e.Client, at}] = seen{w, e}
		}
	}
	return v
}

func sameCall(a, b history.Entry) bool {
	return a.Client == b.Client && a.Start == b.Start && a.End == b.End
}

// Fresh checks read staleness. Reads at the default and strong consistency levels must be current,
// and reads at bounded=<ms> must be within that bound. At every level, a read must return a value
// that was written. The verdict's notes give the maximum staleness per level, measured from the
// acknowledgment of the first missed write.
func Fresh(h *history.History) Verdict {
	v := Verdict{Judge: "fresh"}
	regs := registers(h)
	oldest := map[string]time.Duration{}
	count := map[string]int{}
	forEachRead(h, func(e *history.Entry, at keyAt) {
		r := regs[at]
		if r.isPhantom(e) && v.Violation == "" {
			v.Violation = fmt.Sprintf("a read at consistency level %q returned a value that no call had written", level(e.Level))
			v.Example = []history.Entry{*e}
		}
		observed, ok := r.read(e)
		if !ok {
			return
		}
		v.Checked++
		count[e.Level]++
		newer, ok := r.missed(observed, e.Start)
		if !ok {
			return
		}
		age := time.Duration(e.Start - newer.End)
		oldest[e.Level] = max(oldest[e.Level], age)
		if bound, ok := stalenessBound(e.Level); ok && age > bound && v.Violation == "" {
			v.Violation = fmt.Sprintf("a read at consistency level %q was stale by at least %v", level(e.Level), age)
			v.Example = []history.Entry{*observed, *newer, *e}
		}
	})
	for _, l := range slices.Sorted(maps.Keys(count)) {
		v.Notes = append(v.Notes, fmt.Sprintf("%s: %d reads, maximum staleness %v", level(l), count[l], oldest[l]))
	}
	return v
}

func level(l string) string {
	if l == "" {
		return "default"
	}
	return l
}

// stalenessBound returns the maximum staleness that a consistency level allows, and false if the
// level is unbounded.
func stalenessBound(l string) (time.Duration, bool) {
	switch l {
	case "", "default", "strong":
		return 0, true
	}
	if text, ok := strings.CutPrefix(l, "bounded="); ok {
		ms, err := strconv.ParseUint(text, 10, 31)
		return time.Duration(ms) * time.Millisecond, err == nil
	}
	return 0, false
}
