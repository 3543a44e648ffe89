package recording

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/cluster/check/history"
)

// This file decides whether a recording is complete.

// noteMissing adds a reason why the recording may lack requests.
func (j *joiner) noteMissing(format string, args ...any) {
	j.note(format, args...)
	j.missing = append(j.missing, fmt.Sprintf(format, args...))
}

// noteGaps notes the gaps that the gateway itself has marked.
func (j *joiner) noteGaps(marks []history.Mark) {
	for _, m := range marks {
		if m.Kind == history.KindGap {
			j.noteMissing("%s", m.Text)
		}
	}
}

// noteLostParts notes the parts that should be among the joined files, of which last is the last. No part follows a
// stop, so a file that is then named like the next one is something else.
func (j *joiner) noteLostParts(joined, unjoined []File, last *part) {
	cause := ""
	if last.end != nil {
		cause = last.end.Cause
	}
	base := joined[0].base()
	lastNumber := joined[len(joined)-1].number()
	highest, noteUnjoined := MaxParts, j.noteMissing
	if cause == CauseStop {
		highest, noteUnjoined = lastNumber, j.note
	}

	for n := joined[0].number() + 1; n <= highest; n++ {
		if path := PartName(base, n); lacksHeader(path) {
			j.noteMissing("%s was not checked: its header is missing or unreadable", filepath.Base(path))
		}
	}
	for _, f := range unjoined {
		noteUnjoined("%s was not checked: its header does not name %s as the previous part",
			filepath.Base(f.Path), last.name)
	}
	if cause == CauseShutdown {
		j.noteMissing("%s ends at a shutdown, and no part continues it: any requests after a restart were not checked",
			last.name)
	}
}

// lacksHeader reports whether path exists, but does not begin like a recording.
func lacksHeader(path string) bool {
	_, err := os.Lstat(path)
	_, ok := readHeader(path)
	return err == nil && !ok
}

// addMissingEnd allows for the requests that a killed gateway had not yet written to p. Recorded reads may
// have seen them, so the gap can begin before the last line.
func (j *joiner) addMissingEnd(p *part, later []*part) {
	if p.end != nil {
		if p.end.Text == MarkFull {
			j.noteMissing("%s is incomplete: it reached its size limit", p.name)
		}
		return
	}

	j.noteMissing("%s has no end, so it may be incomplete: the gateway was killed or is still recording", p.name)
	gap := history.Mark{Text: p.name + " has no end", Kind: history.KindGap, At: p.offset + p.complete + 1}
	switch {
	case len(later) > 0:
		gap.Until = later[0].offset
	case p.complete < p.last:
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
		j.noteMissing("%s", text)
		j.Marks = append(j.Marks, history.Mark{
			Text:  text,
			Kind:  history.KindGap,
			At:    p.offset + p.complete + 1,
			Until: later[0].offset + later[0].last,
			Place: region,
		})
	}
}
