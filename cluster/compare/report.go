package compare

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/scenario/language"
	"github.com/meridian-kms/meridian/keyengine/textfile"
)

// words are the verdicts as people read them.
func (v Verdict) words() string {
	return strings.ReplaceAll(strings.Replace(string(v), "aws", "AWS", 1), "-", " ")
}

// Otherwise are the results that are not as AWS's.
func (r *Report) Otherwise() (results []Result) {
	for _, one := range r.Results {
		if one.Verdict != AsAWS {
			results = append(results, one)
		}
	}
	return results
}

// Text writes a report for people: some results, and how many claims of each subject came to what.
func (r *Report) Text(results []Result) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %s: %d claims\n", r.Endpoint, strings.Join(r.Regions, " and "), len(r.Results))
	for i, one := range results {
		if i == 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "%-15s %s: %s (%s)\n", one.Verdict.words(), one.ID, one.Title, one.Source)
		if one.Call != "" {
			fmt.Fprintf(&b, "%16s%s\n", "", shorten(one.Call))
		}
		if one.AWS != "" {
			fmt.Fprintf(&b, "%16sAWS   %s\n", "", shorten(one.AWS))
		}
		if one.Here != "" {
			fmt.Fprintf(&b, "%16shere  %s\n", "", shorten(one.Here))
		}
	}
	return b.String() + "\n" + r.table()
}

// shorten keeps a line of a report readable.
func shorten(s string) string {
	const most = 400
	s = strings.Join(strings.Fields(s), " ")
	if r := []rune(s); len(r) > most {
		return string(r[:most]) + "…"
	}
	return s
}

// table counts the verdicts of each subject.
func (r *Report) table() string {
	var subjects []string
	all := map[Verdict]int{}
	counts := map[string]map[Verdict]int{"all": all}
	for _, one := range r.Results {
		if counts[one.Subject] == nil {
			counts[one.Subject] = map[Verdict]int{}
			subjects = append(subjects, one.Subject)
		}
		counts[one.Subject][one.Verdict]++
		all[one.Verdict]++
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%-14s", "")
	for _, v := range Verdicts() {
		fmt.Fprintf(&b, " %14s", v.words())
	}
	for _, subject := range append(subjects, "all") {
		fmt.Fprintf(&b, "\n%-14s", subject)
		for _, v := range Verdicts() {
			fmt.Fprintf(&b, " %14d", counts[subject][v])
		}
	}
	return b.String() + "\n"
}

// Known is a list of differences that somebody knows: a verdict and a reason for each claim.
type Known map[string]Difference

// Difference is a line of such a list.
type Difference struct {
	Verdict Verdict
	Reason  string
}

// ParseKnown reads a list: an id, a verdict and a reason in each line. Lines that begin with # are comments.
func (s *Set) ParseKnown(text string) (Known, error) {
	text, err := textfile.Decode([]byte(text))
	if err != nil {
		return nil, err
	}
	known := Known{}
	n := 0
	for line := range strings.Lines(text) {
		n++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) < 2 {
			return nil, fmt.Errorf("line %d: write an id, a verdict and a reason", n)
		}
		id, verdict := fields[0], Verdict(fields[1])
		switch {
		case s.find(id) == nil:
			return nil, fmt.Errorf("line %d: %w", n, language.Unknown("claim", id, s.names()))
		case !slices.Contains(Verdicts()[1:], verdict):
			return nil, fmt.Errorf("line %d: %q is none of %v", n, fields[1], Verdicts()[1:])
		}
		if _, twice := known[id]; twice {
			return nil, fmt.Errorf("line %d: %s is in the list already", n, id)
		}
		known[id] = Difference{verdict, strings.Join(fields[2:], " ")}
	}
	return known, nil
}

// String writes the list, in the order of the alphabet.
func (k Known) String() string {
	var b strings.Builder
	b.WriteString("# Known differences from AWS KMS: the id of a claim, a verdict, and a reason. `meridian compare` reads this list.\n")
	for _, id := range slices.Sorted(maps.Keys(k)) {
		fmt.Fprintln(&b, strings.TrimSpace(id+" "+string(k[id].Verdict)+" "+k[id].Reason))
	}
	return b.String()
}

// Counting says what counts as a difference, beside an answer that is otherwise.
type Counting struct {
	Words      bool // the same error with other words
	SecondHand bool // claims of this rank
}

// of is a verdict as it counts.
func (c Counting) of(source Source, v Verdict) Verdict {
	if source.Rank == SecondHand && !c.SecondHand || v == OtherWords && !c.Words {
		return AsAWS
	}
	return v
}

// Against holds a report against a list. Worse are differences that the list does not have, or not as bad; better are lines of the list
// that are no longer so.
func (r *Report) Against(k Known, c Counting) (worse, better []Result) {
	for _, one := range r.Results {
		was, now := AsAWS, c.of(one.Source, one.Verdict)
		if d, ok := k[one.ID]; ok {
			was = c.of(one.Source, d.Verdict)
		}
		switch before, after := slices.Index(Verdicts(), was), slices.Index(Verdicts(), now); {
		case after > before:
			worse = append(worse, one)
		case after < before:
			better = append(better, one)
		}
	}
	return worse, better
}

// Differences is the list of a report. Claims that an earlier list has keep their reason, and those that were not played their line.
func (r *Report) Differences(before Known, c Counting) Known {
	now := maps.Clone(before)
	if now == nil {
		now = Known{}
	}
	for _, one := range r.Results {
		delete(now, one.ID)
		if v := c.of(one.Source, one.Verdict); v != AsAWS {
			now[one.ID] = Difference{v, before[one.ID].Reason}
		}
	}
	return now
}
