package compare

import (
	"cmp"
	_ "embed"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/internal/truncate"
)

// label returns the verdict as shown in text reports, such as "Matches AWS".
func (v Verdict) label() string {
	switch v {
	case MatchesAWS:
		return "Matches AWS"
	case MessageDiffers:
		return "Different message"
	case Differs:
		return "Different behavior"
	case Unimplemented:
		return "Not implemented"
	case Skipped:
		return "Skipped"
	}
	return string(v)
}

// Mismatches returns the results whose verdict is not [MatchesAWS].
func (r *Report) Mismatches() (results []Result) {
	for _, result := range r.Results {
		if result.Verdict != MatchesAWS {
			results = append(results, result)
		}
	}
	return results
}

// Counted returns the results that count towards the report's figures: all but those of rank
// [SecondHand], whose evidence is too weak to rate an endpoint.
func (r *Report) Counted() []Result {
	isSecondHand := func(result Result) bool { return result.Source.Rank == SecondHand }
	return slices.DeleteFunc(slices.Clone(r.Results), isSecondHand)
}

// Score returns the report's headline figure, such as "318 of 320 claims match AWS".
func (r *Report) Score() string {
	counted := r.Counted()
	matches := 0
	for _, result := range counted {
		if result.Verdict == MatchesAWS {
			matches++
		}
	}
	return fmt.Sprintf("%d of %d claims match AWS", matches, len(counted))
}

// Text formats the given results, usually a selection of r.Results, followed by the verdict counts and
// the score of the whole report. A result shows its test case (claim) and, if it differs from AWS, the request
// and both responses. If known lists that difference as expected, it also shows the reason.
func (r *Report) Text(results []Result, known Known) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s: %d claims\n", r.Endpoint, strings.Join(r.Regions, " and "), len(r.Results))
	for i, result := range results {
		if i == 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "%-19s %s: %s (%s)\n", result.Verdict.label(), result.ID, result.Title, result.Source)
		if result.Request != "" {
			fmt.Fprintf(&b, "%20s%s\n", "", shorten(result.Request))
		}
		if result.Expected != "" {
			fmt.Fprintf(&b, "%20sAWS   %s\n", "", shorten(result.Expected))
		}
		if result.Actual != "" {
			fmt.Fprintf(&b, "%20shere  %s\n", "", shorten(result.Actual))
		}
		if d, ok := known[result.ID]; ok && d.Verdict == result.Verdict {
			fmt.Fprintf(&b, "%20sknown %s\n", "", cmp.Or(shorten(d.Reason), "(no reason given)"))
		}
	}
	fmt.Fprintf(&b, "\n%s\n%s", r.table(), r.Score())
	// The score omits the claims whose evidence for AWS's behavior is too weak.
	if uncounted := len(r.Results) - len(r.Counted()); uncounted > 0 {
		fmt.Fprintf(&b, ", not counting %d with only a second-hand source", uncounted)
	}
	return b.String() + "\n"
}

// shorten collapses white space and truncates s to fit a report line.
func shorten(s string) string {
	return truncate.Bytes(strings.Join(strings.Fields(s), " "), 400, "…")
}

// table formats the number of test cases per subject and verdict.
func (r *Report) table() string {
	var subjects []string
	all := map[Verdict]int{}
	counts := map[string]map[Verdict]int{"all": all}
	for _, result := range r.Counted() {
		if counts[result.Subject] == nil {
			counts[result.Subject] = map[Verdict]int{}
			subjects = append(subjects, result.Subject)
		}
		counts[result.Subject][result.Verdict]++
		all[result.Verdict]++
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%-14s", "Subject")
	for _, v := range Verdicts() {
		fmt.Fprintf(&b, "  %s", v.label())
	}
	for _, subject := range append(subjects, "all") {
		fmt.Fprintf(&b, "\n%-14s", subject)
		for _, v := range Verdicts() {
			fmt.Fprintf(&b, "  %*d", len(v.label()), counts[subject][v])
		}
	}
	return b.String() + "\n"
}

// Known is a baseline of accepted differences from AWS, indexed by test case (claim) ID.
type Known map[string]Difference

// Difference is the accepted verdict for one test case and the reason for accepting it.
type Difference struct {
	Verdict Verdict
	Reason  string
}

// ParseKnown parses a list of known differences. Each line has a claim ID, a verdict and a reason.
// Lines that start with # are comments.
func (s *Set) ParseKnown(text string) (Known, error) {
	text, err := textfile.Decode([]byte(text))
	if err != nil {
		return nil, err
	}
	differences := Verdicts()[1:] // all but MatchesAWS
	known := Known{}
	n := 0
	for line := range strings.Lines(text) {
		n++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) < 2 {
			return nil, fmt.Errorf("line %d: expected a claim ID, a verdict and a reason", n)
		}
		id, verdict := fields[0], Verdict(fields[1])
		switch {
		case s.find(id) == nil:
			return nil, fmt.Errorf("line %d: %w", n, language.Unknown("claim", id, s.names()))
		case !slices.Contains(differences, verdict):
			return nil, fmt.Errorf("line %d: invalid verdict %q: expected one of %v", n, fields[1], differences)
		}
		if _, duplicate := known[id]; duplicate {
			return nil, fmt.Errorf("line %d: duplicate entry for claim %s", n, id)
		}
		known[id] = Difference{verdict, strings.Join(fields[2:], " ")}
	}
	return known, nil
}

//go:embed results/meridian.txt
var meridianKnown string

// MeridianKnown returns the differences from AWS that Meridian's manual documents. The set must
// contain the [Builtin] claims.
func (s *Set) MeridianKnown() (Known, error) { return s.ParseKnown(meridianKnown) }

// String formats the list for [Set.ParseKnown], sorted by claim ID.
func (k Known) String() string {
	var b strings.Builder
	b.WriteString("# Known differences from AWS KMS: the id of a claim, a verdict, and a reason. " +
		"`meridian compare` reads this list.\n")
	for _, id := range slices.Sorted(maps.Keys(k)) {
		fmt.Fprintln(&b, strings.TrimSpace(id+" "+string(k[id].Verdict)+" "+k[id].Reason))
	}
	return b.String()
}

// Strictness selects the optional kinds of mismatch that count as differences from AWS.
type Strictness struct {
	Messages   bool // count a matching error code with a different message
	SecondHand bool // count claims of rank SecondHand
}

// effective returns v, or MatchesAWS if s ignores this kind of mismatch.
func (s Strictness) effective(source Source, v Verdict) Verdict {
	if source.Rank == SecondHand && !s.SecondHand || v == MessageDiffers && !s.Messages {
		return MatchesAWS
	}
	return v
}

// CompareWith compares the report with a baseline of known differences. It returns the results whose
// verdict regressed and those whose verdict improved.
func (r *Report) CompareWith(k Known, s Strictness) (worse, better []Result) {
	for _, result := range r.Results {
		was, now := MatchesAWS, s.effective(result.Source, result.Verdict)
		if d, ok := k[result.ID]; ok {
			was = s.effective(result.Source, d.Verdict)
		}
		switch before, after := slices.Index(Verdicts(), was), slices.Index(Verdicts(), now); {
		case after > before:
			worse = append(worse, result)
		case after < before:
			better = append(better, result)
		}
	}
	return worse, better
}

// Differences returns a copy of before, the baseline of known differences, updated with the
// report's verdicts. Existing reasons are kept, as are the entries of claims that were not run.
func (r *Report) Differences(before Known, s Strictness) Known {
	now := maps.Clone(before)
	if now == nil {
		now = Known{}
	}
	for _, result := range r.Results {
		delete(now, result.ID)
		if v := s.effective(result.Source, result.Verdict); v != MatchesAWS {
			now[result.ID] = Difference{v, before[result.ID].Reason}
		}
	}
	return now
}
