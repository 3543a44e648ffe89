package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/compare"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// comparisonLabels names each verdict in the HTML report. The note defines it.
var comparisonLabels = map[compare.Verdict]report.Cell{
	compare.MatchesAWS: {Text: "Matches AWS", Status: report.Pass, Note: "Every response was as claimed"},
	compare.MessageDiffers: {
		Text: "Different message", Status: report.Warn, Note: "The error code matches, but its message does not",
	},
	compare.Differs:       {Text: "Different behavior", Status: report.Fail, Note: "A response or error code differs"},
	compare.Unimplemented: {Text: "Not implemented", Status: report.Fail, Note: "The endpoint lacks the operation"},
	compare.Skipped:       {Text: "Skipped", Note: "Setup failed or access was denied"},
}

// comparisonPage builds the HTML report of `meridian compare`. Its verdict is red if and only if
// the command exits with code 1.
func comparisonPage(r *compare.Report, known compare.Known, f compareFlags) *report.Page {
	worse, better := f.changes(r, known)
	mismatches := r.Mismatches()
	p := &report.Page{
		Title:   "Comparison with AWS KMS",
		Date:    r.Date,
		Status:  report.Pass,
		Verdict: r.Score(),
		Summary: "A claim is a test of one behavior of AWS KMS, with a source. " +
			"Those with only a second-hand source are not counted.",
		Facts: report.Facts{
			{Name: "Endpoint", Value: r.Endpoint},
			{Name: "Regions", Value: strings.Join(r.Regions, ", ")},
		},
	}
	switch {
	case len(worse)+len(better) > 0 && !f.update:
		p.Status = report.Fail
	case len(mismatches) > 0:
		p.Status = report.Warn
	}
	if f.known != "" {
		p.Summary = fmt.Sprintf("Compared with the known differences in %s: %d worse, %d better. %s",
			f.known, len(worse), len(better), p.Summary)
	}
	p.Add("Summary", comparisonTotals(r.Counted())...)

	if f.known != "" {
		addResultSection(p, "Worse than known", worse, known)
		addResultSection(p, "Better than known", better, known)
	}
	if len(r.Leftovers) > 0 {
		p.Add("Keys and aliases that may remain", report.Code(strings.Join(r.Leftovers, "\n")))
	}
	addResultSection(p, "Differences and skipped claims", mismatches, known)

	all := report.Table{Caption: "Result of each claim", Columns: []string{"Claim", "Result", "Source"}}
	for _, result := range r.Results {
		label := comparisonLabels[result.Verdict]
		claim := report.Cell{Text: result.Title, Note: result.ID}
		verdict := report.Cell{Text: label.Text, Status: label.Status}
		all.Add(claim, verdict, result.Source)
	}
	p.Add("All claims", report.Details{Summary: view.Count(len(r.Results), "claim"), Blocks: []report.Block{all}})
	return p
}

// addResultSection adds a section with the details of each result to p, unless there are no results.
func addResultSection(p *report.Page, title string, results []compare.Result, known compare.Known) {
	if len(results) == 0 {
		return
	}
	var blocks []report.Block
	for _, result := range results {
		label := comparisonLabels[result.Verdict]
		facts := report.Facts{
			{Name: "Claim", Value: result.ID},
			{Name: "Source", Value: result.Source.String()},
			{Name: "Request", Value: result.Request},
			{Name: "AWS", Value: result.Expected},
			{Name: "This endpoint", Value: result.Actual},
			{Name: "Known reason", Value: known[result.ID].Reason},
		}
		blocks = append(blocks, report.Details{
			Summary: label.Text + ": " + result.Title,
			Status:  label.Status,
			Open:    len(results) <= 10,
			Blocks:  []report.Block{facts},
		})
	}
	p.Add(fmt.Sprintf("%s (%d)", title, len(blocks)), blocks...)
}

// comparisonTotals returns tables that count the results by verdict, and by subject and verdict.
func comparisonTotals(results []compare.Result) []report.Block {
	count := func(subject string, v compare.Verdict) report.Cell {
		n := 0
		for _, r := range results {
			if r.Verdict == v && (subject == "" || r.Subject == subject) {
				n++
			}
		}
		cell := report.Number("%d", n)
		if n > 0 {
			cell.Status = comparisonLabels[v].Status
		}
		return cell
	}
	totals := report.Table{Caption: "Claims by result", Columns: []string{"Result", "Claims"}}
	bySubject := report.Table{Caption: "Claims by subject", Columns: []string{"Subject"}}
	for _, v := range compare.Verdicts() {
		label, total := comparisonLabels[v], count("", v)
		label.Status = total.Status // no color for a count of zero
		totals.Add(label, total)
		bySubject.Columns = append(bySubject.Columns, comparisonLabels[v].Text)
	}
	var subjects []string
	for _, r := range results {
		if slices.Contains(subjects, r.Subject) {
			continue
		}
		subjects = append(subjects, r.Subject)
		row := []any{r.Subject}
		for _, v := range compare.Verdicts() {
			row = append(row, count(r.Subject, v))
		}
		bySubject.Add(row...)
	}
	return []report.Block{totals, bySubject}
}
