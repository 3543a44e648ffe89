package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/internal/textfile"
)

// Size limits of a schedule file.
const (
	maxFaults = 100_000
	maxText   = 16 << 20
	maxLine   = 64 << 10
)

// A Schedule lists the faults of a chaos run, sorted by start time. Faults may overlap.
type Schedule []Fault

// String formats the schedule with one fault per line, in the syntax that ParseSchedule accepts.
func (s Schedule) String() string {
	var b strings.Builder
	for _, f := range s {
		fmt.Fprintf(&b, "%-8s %s\n", f.At, f)
	}
	return b.String()
}

// End returns the time at which the last fault is scheduled to end.
func (s Schedule) End() (end time.Duration) {
	for _, f := range s {
		end = max(end, f.At+f.For)
	}
	return end
}

// Kinds returns the number of distinct fault kinds in the schedule.
func (s Schedule) Kinds() int {
	kinds := map[Kind]bool{}
	for _, f := range s {
		kinds[f.Kind] = true
	}
	return len(kinds)
}

// ParseSchedule parses a fault schedule with one fault per line, such as `2s partition us-east-1
// eu-west-1 --for 5s`. A # starts a comment.
func ParseSchedule(text string) (Schedule, error) {
	s, _, err := parseSchedule(text)
	return s, err
}

// LoadSchedule is like [ParseSchedule], but also rejects faults that overlap against the rule.
func LoadSchedule(text string, rule OverlapRule) (Schedule, error) {
	s, lines, err := parseSchedule(text)
	s.eachOverlap(func(i, j int) bool {
		if reason := rule(s[i], s[j]); reason != "" {
			err = fmt.Errorf("line %d (%s %s) and line %d (%s %s) cannot overlap, because %s: "+
				"start one after the other has ended", lines[i], s[i].At, s[i], lines[j], s[j].At, s[j], reason)
		}
		return err == nil
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// parseSchedule returns the sorted faults, and the number of the line of each.
func parseSchedule(text string) (s Schedule, lines []int, err error) {
	if err := textfile.CheckSize(int64(len(text)), maxText); err != nil {
		return nil, nil, err
	}
	text, err = textfile.Decode([]byte(text))
	if err != nil {
		return nil, nil, err
	}
	type numbered struct {
		Fault
		line int
	}
	var faults []numbered
	n := 0
	for line := range strings.Lines(text) {
		n++
		if beforeComment, _, _ := strings.Cut(line, "#"); len(beforeComment) > maxLine {
			const tooLong = "line %d: the line is larger than the limit of %d KiB: write one fault per line"
			return nil, nil, fmt.Errorf(tooLong, n, maxLine>>10)
		}
		words, err := faultspec.Split(line)
		if err != nil {
			return nil, nil, fmt.Errorf("line %d: %w", n, err)
		}
		if len(words) == 0 {
			continue
		}
		f, err := parseFault(words)
		if err == nil && len(faults) == maxFaults {
			err = fmt.Errorf("the schedule exceeds the limit of %d faults", maxFaults)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("line %d: %w", n, err)
		}
		faults = append(faults, numbered{f, n})
	}

	slices.SortStableFunc(faults, func(a, b numbered) int { return byStart(a.Fault, b.Fault) })
	for _, f := range faults {
		s = append(s, f.Fault)
		lines = append(lines, f.line)
	}
	return s, lines, nil
}

// parseFault parses and validates the words of one line: a start time and a fault.
func parseFault(words []string) (Fault, error) {
	if len(words) < 2 || faultspec.IsFirstWord(words[0]) {
		return Fault{}, fmt.Errorf("invalid line %.100q: expected a start time, a fault and its targets, "+
			"such as: 1s kill us-east-1/2 --for 5s", strings.Join(words, " "))
	}
	at, err := faultspec.ParseDuration(words[0])
	if err != nil {
		return Fault{}, err
	}
	parsed, err := faultspec.Parse(words[1:], faultspec.AnySchedule)
	if err != nil {
		return Fault{}, err
	}
	f := newFault(at, parsed)
	return f, f.Validate()
}

func byStart(a, b Fault) int { return cmp.Compare(a.At, b.At) }
