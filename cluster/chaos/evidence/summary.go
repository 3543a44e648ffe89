package evidence

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/checkreport"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/internal/truncate"
)

// The summary of `chaos` and `check` repeats what failed on the last screen, as pytest does.
const (
	maxSummaryLines = 10
	summaryWidth    = 120
	maxDetailLines  = 4  // for one checker
	minCauseLines   = 2  // of details for the first checker, however many have failed
	maxNamedNodes   = 3  // for one checker
	shortKeyWidth   = 13 // in the details, whose heading has the whole ID
)

// DetailIndent begins a line of the summary that continues the one before.
const DetailIndent = "    "

// Summarize returns the findings of the checkers that did not pass, followed by footer, in at most maxSummaryLines.
// The first checker, which is the likeliest cause, gets a heading and details. The others get headings while those
// fit, and the lines that are left go to details too.
func Summarize(verdicts []clients.Verdict, footer ...string) (lines []string) {
	findings := findingsOf(verdicts)
	room := maxSummaryLines - len(footer)
	if len(findings)+minCauseLines > room {
		room-- // for the list of the other checkers
		shown := room - minCauseLines
		footer = append([]string{listCheckers(findings[shown:])}, footer...)
		findings = findings[:shown]
	}

	spare := room - len(findings)
	for i, f := range findings {
		remaining := len(findings) - i
		share := min((spare+remaining-1)/remaining, maxDetailLines) // rounds up, in favor of the first
		if i == 0 {
			share = max(share, minCauseLines)
		}
		detail := wrapDetail(f.text, share)
		spare -= len(detail)
		if share == 0 && f.tally != "" { // says more than the place of the first violation
			lines = append(lines, truncate.Columns(escape.Line(f.verdict()+": "+f.checker+", "+f.tally), summaryWidth))
			continue
		}
		lines = append(lines, f.heading())
		lines = append(lines, detail...)
	}
	return append(lines, footer...)
}

// A finding is why one checker did not pass, and where, as far as that is known.
type finding struct {
	checker  string
	violated bool // otherwise undecided
	text     string
	tally    string // the violations by operation, if there are several
	key      string
	region   string
	nodes    []string
}

// findingsOf returns a finding for each checker that did not pass, the likeliest cause first.
func findingsOf(verdicts []clients.Verdict) (findings []finding) {
	for _, v := range checkreport.CausesFirst(verdicts) {
		f := newFinding(v)
		isSame := func(other finding) bool { return other.checker == f.checker && other.violated == f.violated }
		i := slices.IndexFunc(findings, isSame) // "exits" has a verdict for each process
		if i < 0 {
			findings = append(findings, f)
		} else {
			findings[i].addNodes(f.nodes...)
		}
	}
	return findings
}

// placeInText matches a Region, and the number of one of its nodes if that follows.
var placeInText = regexp.MustCompile(`\b([a-z]{2,4}(?:-[a-z]{2,12}){1,2}-\d+)\b(/\d+)?`)

// grantID matches the ID of a grant, which would fill half of a line.
var grantID = regexp.MustCompile(`\b[0-9a-f]{64}\b`)

// newFinding takes the place from the verdict's subject, or its wrong response, or else its text and its requests.
func newFinding(v clients.Verdict) finding {
	f := finding{checker: v.Checker, violated: v.Violation != "", text: cmp.Or(v.Violation, v.Undecided)}
	f.text = grantID.ReplaceAllStringFunc(f.text, func(id string) string { return truncate.Columns(id, shortKeyWidth) })
	f.tally = v.Violations.String()
	if f.tally != "" {
		f.text = f.tally + "; the first: " + f.text
	}
	if keys := keysOf(v); len(keys) > 0 {
		f.key = keys[0]
		f.text = strings.ReplaceAll(f.text, f.key, truncate.Columns(f.key, shortKeyWidth))
	}

	suspects := v.Example // any of their responses may be the wrong one
	switch {
	case v.Subject != nil:
		f.region = v.Subject.Region
		f.addNodes(v.Subject.Nodes...)
	case v.Wrong > 0:
		suspects = v.Example[v.Wrong-1 : v.Wrong]
	default:
		f.addPlacesInText()
	}
	for _, e := range slices.Backward(suspects) {
		f.region = cmp.Or(f.region, e.Region)
		f.addNodes(e.Node)
	}
	return f
}

// addPlacesInText adds the first Region and all nodes that the text names.
func (f *finding) addPlacesInText() {
	for _, place := range placeInText.FindAllStringSubmatch(f.text, -1) {
		f.region = cmp.Or(f.region, place[1])
		if place[2] != "" {
			f.addNodes(place[0])
		}
	}
}

func (f *finding) addNodes(names ...string) {
	for _, name := range names {
		if name != "" && !slices.Contains(f.nodes, name) {
			f.nodes = append(f.nodes, name)
		}
	}
}

func (f finding) verdict() string {
	if f.violated {
		return "violated"
	}
	return "undecided"
}

// heading names the checker, the key, and the nodes or else the Region. A node's name includes its Region.
func (f finding) heading() string {
	parts := []string{f.verdict() + ": " + f.checker}
	if f.key != "" {
		parts = append(parts, "key "+f.key)
	}
	for _, node := range f.nodes[:min(len(f.nodes), maxNamedNodes)] {
		parts = append(parts, "node "+node)
	}
	if more := len(f.nodes) - maxNamedNodes; more > 0 {
		parts = append(parts, fmt.Sprintf("%d more", more))
	}
	if len(f.nodes) == 0 && f.region != "" {
		parts = append(parts, "Region "+f.region)
	}
	return truncate.Columns(escape.Line(strings.Join(parts, ", ")), summaryWidth)
}

// listCheckers names the checkers for which the summary has no line of their own.
func listCheckers(findings []finding) string {
	var line strings.Builder
	for i, f := range findings {
		switch {
		case i == 0:
			line.WriteString("also " + f.verdict() + ": ")
		case f.violated != findings[i-1].violated:
			line.WriteString("; " + f.verdict() + ": ")
		default:
			line.WriteString(", ")
		}
		line.WriteString(f.checker)
	}
	return line.String()
}

// wrapDetail breaks a finding's text into at most limit indented lines. The last one is truncated if it has to be.
func wrapDetail(text string, limit int) (lines []string) {
	if limit == 0 {
		return nil
	}
	for word := range strings.FieldsSeq(escape.Line(text)) {
		last := len(lines) - 1
		if last >= 0 && (len(lines) == limit || len(lines[last])+len(word) < summaryWidth) {
			lines[last] += " " + word
		} else {
			lines = append(lines, DetailIndent+word)
		}
	}
	for i, line := range lines {
		lines[i] = truncate.Columns(line, summaryWidth)
	}
	return lines
}
