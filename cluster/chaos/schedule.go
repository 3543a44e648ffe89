package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/duration"
	"github.com/meridian-kms/meridian/keyengine/textfile"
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

// Kinds returns the number of distinct fault kinds in the schedule.
func (s Schedule) Kinds() int {
	kinds := map[Kind]bool{}
	for _, f := range s {
		kinds[f.Kind] = true
	}
	return len(kinds)
}

// ParseSchedule parses a fault schedule with one fault per line, such as `2s cut us-east-1
// eu-west-1 for 5s`. A # starts a comment.
func ParseSchedule(text string) (Schedule, error) {
	if err := textfile.CheckSize(int64(len(text)), maxText); err != nil {
		return nil, err
	}
	text, err := textfile.Decode([]byte(text))
	if err != nil {
		return nil, err
	}
	var s Schedule
	n := 0
	for line := range strings.Lines(text) {
		n++
		line, _, _ = strings.Cut(line, "#")
		if len(line) > maxLine {
			const tooLong = "line %d: the line is larger than the limit of %d KiB: write one fault per line"
			return nil, fmt.Errorf(tooLong, n, maxLine>>10)
		}
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		f, err := parseFault(words)
		if err == nil {
			err = f.Validate()
		}
		if err == nil && len(s) == maxFaults {
			err = fmt.Errorf("the schedule exceeds the limit of %d faults", maxFaults)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		s = append(s, f)
	}
	slices.SortStableFunc(s, byStart)
	return s, nil
}

func parseDuration(word string) (time.Duration, error) {
	d, err := duration.Parse(word)
	if err != nil {
		err = fmt.Errorf("invalid duration %.40q: use a value such as 2s or 1m30s", word)
	}
	return d, err
}

// parseFault parses the fields of one schedule line: START KIND [TARGET...] [KEYWORD VALUE]...
func parseFault(words []string) (f Fault, err error) {
	if len(words) < 2 {
		line := strings.Join(words, " ")
		return f, fmt.Errorf("invalid line %q: expected a start time, a fault and its targets", line)
	}
	if f.At, err = parseDuration(words[0]); err != nil {
		return f, err
	}
	words = respell(words) // accept two-word kinds, such as "clock advance"
	spec, err := specOf(Kind(words[1]))
	if err != nil {
		return f, err
	}
	f.Kind = spec.kind
	words = words[2:]
	for len(words) > 0 && !isKeyword(words[0]) {
		f.Places = append(f.Places, words[0])
		words = words[1:]
	}
	for ; len(words) > 0; words = words[2:] {
		i := slices.IndexFunc(spec.arguments, func(a argument) bool { return a.keyword == words[0] })
		switch {
		case len(words) == 1:
			return f, fmt.Errorf("missing value after %q", words[0])
		case words[0] == "for":
			f.For, err = parseDuration(words[1])
		case i < 0:
			return f, fmt.Errorf("%s does not accept %q", f.Kind, words[0])
		default:
			err = spec.arguments[i].parse(&f, words[1])
		}
		if err != nil {
			return f, err
		}
	}
	return f, nil
}

// respell translates the two-word names of commands and scenario steps in a line with a start time.
func respell(words []string) []string {
	if len(words) < 3 {
		return words
	}
	switch words[1] + " " + words[2] {
	case "clock advance":
		return slices.Concat(words[:2], []string{"ahead"}, words[3:])
	case "wipe broker":
		return slices.Concat(words[:1], []string{string(WipeBroker)}, words[3:])
	}
	return words
}

func byStart(a, b Fault) int { return cmp.Compare(a.At, b.At) }
