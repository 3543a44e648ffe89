package recording

import (
	"fmt"
	"math"
	"path/filepath"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// maxSpan limits the times in a joined history, so that no sum of two overflows. It is about 146 years.
const maxSpan = math.MaxInt64 / 2

// Load reads the recording at path and the parts that continue it, as one history. Its Notes say which files
// it covers, and what they lack.
func Load(path string) (*history.History, error) {
	h, _, err := Inspect(path)
	return h, err
}

// Inspect is like [Load], but also returns each reason why the recording may lack requests. The recording is
// complete if and only if there is none. The reasons are among the history's Notes.
func Inspect(path string) (h *history.History, missing []string, err error) {
	first, err := read(path)
	if err != nil {
		return nil, nil, err
	}
	if !atGateway(first.Header) {
		j := &joiner{History: *first}
		j.noteGaps(first.Marks)
		return &j.History, j.missing, nil
	}

	files, unjoined := follow(File{path, first.Header})
	parts := []*part{newPart(path, first)}
	for _, f := range files[1:] {
		h, err := read(f.Path)
		if err != nil {
			return nil, nil, err
		}
		p := newPart(f.Path, h)
		if err := p.placeAfter(parts[len(parts)-1]); err != nil {
			return nil, nil, err
		}
		parts = append(parts, p)
	}

	j := join(parts)
	j.noteLostParts(files, unjoined, parts[len(parts)-1])
	return &j.History, j.missing, nil
}

// A part is the content of one file. Its times count from its own start.
type part struct {
	*history.History
	name     string
	offset   int64           // its start in the joined history
	last     int64           // the latest time in it
	complete int64           // it has every write that began by this time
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
	if p.complete == 0 { // the lines of earlier releases do not say, and those releases judged them all
		p.complete = p.last
	}
	return p
}

// placeAfter sets the offset of p, which continues previous.
func (p *part) placeAfter(previous *part) error {
	elapsed := p.Header.Began.Sub(previous.Header.Began).Nanoseconds()
	if max(elapsed, previous.last) >= maxSpan-previous.offset-p.last {
		return fmt.Errorf("%s or %s is damaged: their times span more than a century", previous.name, p.name)
	}
	p.offset = previous.offset + max(elapsed, previous.last+1) // the wall clock may have been set back
	return nil
}

// A joiner builds one history from parts.
type joiner struct {
	history.History
	faults  map[faultKey]uint64 // the ID of each fault in the joined history
	ended   map[uint64]bool     // by that ID
	missing []string            // why the history may lack requests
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
		j.noteMissing("%s continues %s, which was not checked", parts[0].name, previous.File)
	}
	for i, p := range parts {
		if i > 0 {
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
		j.noteGaps(p.Marks)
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
	j.Header.NoGrantDelay = j.Header.NoGrantDelay && h.NoGrantDelay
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
