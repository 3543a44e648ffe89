package explore

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/textfile"
)

// Known holds the accepted findings. In a file, each line has a fault ID, a verdict and an optional
// reason. Blank lines and lines that start with # are ignored.
type Known map[Fault]Acceptance

// An Acceptance allows a fault to have a verdict, or any milder finding.
type Acceptance struct {
	Verdict Verdict
	Reason  string
}

// ParseKnown parses a file of accepted findings.
func ParseKnown(text string) (Known, error) {
	text, err := textfile.Decode([]byte(text))
	if err != nil {
		return nil, err
	}
	known := Known{}
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		f, err := ParseFault(fields[0])
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		if len(fields) < 2 || (!Verdict(fields[1]).isFinding() && Verdict(fields[1]) != NotReached) {
			return nil, fmt.Errorf("line %d: the fault must be followed by rerun-fails, wrong-state, hang, failure, "+
				"leak or not-reached", i+1)
		}
		known[f] = Acceptance{Verdict(fields[1]), strings.Join(fields[2:], " ")}
	}
	return known, nil
}

// lineFor returns the fault whose line applies to f. The line of an outage also covers its closed
// connections, unless they have their own.
func (k Known) lineFor(f Fault) Fault {
	if _, ok := k[f]; !ok {
		f.Mode = ""
	}
	return f
}

func (k Known) accepts(r *Run) bool {
	a, ok := k[k.lineFor(r.Fault)]
	if r.Verdict == NotReached {
		return a.Verdict == NotReached
	}
	v := r.Verdict.atWorst()
	return ok && v.isFinding() && v.rank() >= a.Verdict.rank()
}

// atWorst returns the verdict that a line must accept: an unfinished run might never have ended.
func (v Verdict) atWorst() Verdict {
	if v == Unfinished {
		return Hang
	}
	return v
}

// Updated returns the text of a file that accepts exactly the findings of r, with the reasons in k. It
// keeps the line of a fault that was not tried or not reached, since nothing new is known about it.
func (k Known) Updated(r *Report) string {
	var b strings.Builder
	b.WriteString("# Accepted findings of `meridian explore`: fault, verdict, reason.\n")
	write := func(f Fault, a Acceptance) {
		fmt.Fprintln(&b, strings.TrimSpace(fmt.Sprintf("%s %s %s", f, a.Verdict, a.Reason)))
	}
	for _, run := range r.Runs {
		a := k[k.lineFor(run.Fault)]
		if v := run.Verdict.atWorst(); v.isFinding() {
			a.Verdict = v
		} else if run.Verdict != NotReached || a.Verdict == "" {
			continue
		}
		write(run.Fault, a)
	}
	byID := func(x, y Fault) int { return strings.Compare(x.String(), y.String()) }
	for _, f := range slices.SortedFunc(maps.Keys(k), byID) {
		if !slices.ContainsFunc(r.Runs, func(run *Run) bool { return run.Fault == f }) {
			write(f, k[f])
		}
	}
	return b.String()
}
