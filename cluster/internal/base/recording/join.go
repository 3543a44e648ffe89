package recording

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/cluster/judge/history"
)

// Load reads the recording at path and the parts that continue it, as one history. Its Notes say which files
// it covers, and what they lack.
func Load(path string) (*history.History, error) {
	first, err := read(path)
	if err != nil || !atGateway(first.Header) {
		return first, err
	}
	files, unjoined := follow(File{path, first.Header})
	parts := []*part{newPart(path, first)}
	for _, f := range files[1:] {
		h, err := read(f.Path)
		if err != nil {
			return nil, err
		}
		parts = append(parts, newPart(f.Path, h))
	}

	j := join(parts)
	for _, f := range unjoined {
		j.note("%s was not checked: its header does not name %s as the previous part",
			filepath.Base(f.Path), parts[len(parts)-1].name)
	}
	return &j.History, nil
}

// A part is the content of one file. Its times count from its own start.
type part struct {
	*history.History
	name     string
	offset   int64           // its start in the joined history
	last     int64           // the latest time in it
	complete int64           // it has every write that began by this time; 0 if it does not say
	end      *history.Mark   // nil if it has none
	resumed  map[string]bool // the Regions with a MarkResumed
}

func newPart(path string, h *history.History) *part {
	p := &part{History: h, name: filepath.Base(path), resumed: map[string]bool{}}
	for _, entries := range [][]history.Entry{h.Entries, h.Injected, h.Stored} {
		for i := range entries {
			p.last = max(p.last, entries[i].End)
			p.complete = max(p.complete, entries[i].Complete)
		}
	}
	for _, m := range h.Marks {
		p.last = max(p.last, m.At, m.Until)
		switch m.Text {
		case MarkEnd, MarkFull:
			p.end = &m
			p.complete = m.At
		case MarkResumed:
			p.resumed[m.Place] = true
		}
	}
	return p
}

// A joiner builds one history from parts.
type joiner struct {
	history.History
	faults map[faultKey]uint64 // the ID of each fault in the joined history
	ended  map[uint64]bool     // by that ID
}

// A faultKey identifies a fault that several parts mark. IDs repeat if a data directory was put back.
type faultKey struct {
	id   uint64
	text string
}

func join(parts []*part) *joiner {
	j := &joiner{faults: map[faultKey]uint64{}, ended: map[uint64]bool{}}
	j.Header = parts[0].Header
	if previous := j.Header.Continues; previous != nil {
		j.note("%s continues %s, which was not checked", parts[0].name, previous.File)
	}
	for i, p := range parts {
		if i > 0 {
			previous := parts[i-1]
			elapsed := p.Header.Began.Sub(previous.Header.Began).Nanoseconds()
			p.offset = previous.offset + max(elapsed, previous.last+1) // the wall clock may have been set back
			j.mergeHeader(p.Header)
			j.note("the recording continues in %s, which was checked with it", p.name)
		}
		if len(parts) > 1 {
			p.relabel(i + 1)
		}
		j.Entries = concat(j.Entries, p.Entries)
		j.Injected = concat(j.Injected, p.Injected)
		j.Stored = concat(j.Stored, p.Stored)
		j.addMarks(p)
	}
	for i, p := range parts {
		j.addMissingEnd(p, parts[i+1:])
		j.addUnreadLogs(p, parts[i+1:])
	}
	return j
}

// concat is append, but does not copy the requests of a recording's only part.
func concat(a, b []history.Entry) []history.Entry {
	if a == nil {
		return b
	}
	return append(a, b...)
}

func (j *joiner) note(format string, args ...any) {
	j.Notes = append(j.Notes, fmt.Sprintf(format, args...))
}

// mergeHeader keeps in the joined header only what also holds for h.
func (j *joiner) mergeHeader(h history.Header) {
	sharesNothing := func(h history.Header) bool { return h.NoIdentities || h.NoShares }
	j.Header.NoShares = sharesNothing(j.Header) && sharesNothing(h)
	j.Header.NoIdentities = j.Header.NoIdentities && h.NoIdentities
	j.Header.Detail = min(j.Header.Detail, h.Detail)
}

// relabel gives the requests of the nth part their times, files and clients in the joined history.
func (p *part) relabel(n int) {
	for _, entries := range [][]history.Entry{p.Entries, p.Injected, p.Stored} {
		for i := range entries {
			e := &entries[i]
			e.File = p.name
			e.Start += p.offset
			e.End += p.offset
			if n > 1 { // each gateway numbers its clients from 1
				e.Client = fmt.Sprintf("%s.%d", e.Client, n)
			}
		}
	}
}

// addMarks adds the marks of p, except those that repeat an earlier part's.
func (j *joiner) addMarks(p *part) {
	ids := map[uint64]uint64{} // from those of p to those of the joined history
	for _, m := range p.Marks {
		if m.ID != 0 {
			key := faultKey{m.ID, m.Text}
			if id, repeated := j.faults[key]; repeated {
				ids[key.id] = id
				continue
			}
			m.ID = uint64(len(j.faults) + 1)
			j.faults[key] = m.ID
			ids[key.id] = m.ID
		}
		if m.Ends != 0 {
			m.Ends = ids[m.Ends]
			if j.ended[m.Ends] {
				continue
			}
			j.ended[m.Ends] = true
		}

		m.At = max(0, p.offset+m.At) // a mark can begin before its part
		if m.Until != 0 {
			m.Until += p.offset
		}
		if m.Since != 0 {
			m.Since += p.offset
		}
		j.Marks = append(j.Marks, m)
	}
}

// addMissingEnd allows for the requests that a killed gateway had not yet written to p. Recorded reads may
// have seen them, so the gap can begin before the last line.
func (j *joiner) addMissingEnd(p *part, later []*part) {
	if p.end != nil {
		if p.end.Text == MarkFull {
			j.note("%s is incomplete: it reached its size limit", p.name)
		}
		return
	}

	j.note("%s has no end, so it may be incomplete: the gateway was killed or is still recording", p.name)
	gap := history.Mark{Text: p.name + " has no end", Kind: history.KindGap, At: p.offset + p.complete + 1}
	switch {
	case len(later) > 0:
		gap.Until = later[0].offset
	case p.complete > 0 && p.complete < p.last:
		gap.Until = p.offset + p.last
	default:
		return
	}
	j.Marks = append(j.Marks, gap)
}

// addUnreadLogs adds a gap, up to the end of the next part, for each Region whose log no gateway has read
// since the end of p.
func (j *joiner) addUnreadLogs(p *part, later []*part) {
	if len(later) == 0 {
		return
	}
	unread := map[string]bool{}
	for i := range j.Entries {
		unread[j.Entries[i].Region] = true
	}
	for _, next := range later {
		maps.DeleteFunc(unread, func(region string, _ bool) bool { return next.resumed[region] })
		if next.end == nil { // only an end passes an unread position on
			break
		}
	}

	for _, region := range slices.Sorted(maps.Keys(unread)) {
		text := fmt.Sprintf("writes in %s after %s may be missing: the gateway did not read its log", region, p.name)
		j.note("%s", text)
		j.Marks = append(j.Marks, history.Mark{
			Text:  text,
			Kind:  history.KindGap,
			At:    p.offset + p.complete + 1,
			Until: later[0].offset + later[0].last,
			Place: region,
		})
	}
}
