// Package checkreport presents a recorded history and the verdicts of its checkers in an HTML
// report. It builds the report of `meridian check` and the parts that `meridian chaos` shares.
package checkreport

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/report"
	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/view"
)

// properties describes what each checker verifies.
var properties = map[string]string{
	"linearizable": "Writes and strong reads of each key, alias and grant are linearizable.",
	"sessions":     "Each client gets read-your-writes and monotonic reads.",
	"fresh":        "Every read is within the staleness bound of its consistency level.",
	"decrypts":     "Every ciphertext decrypts correctly in every Region.",
	"converged":    "The Regions agree on each key after writes and faults have stopped.",
	"replicated":   "A request or a schedule explains each primary, replica and rotation that a Region shows.",
	"decrypt loop": "Decrypt always succeeds in a Region that has a quorum.",
	"settled":      "The Regions converge within two minutes of the last fault.",
	"logs":         "Replaying each node's event log reproduces its state, and a Region's nodes agree.",
	"invariants":   "The event logs satisfy the replication protocol's invariants.",
	"secrets":      "No file or unauthenticated endpoint exposes key material or plaintext.",
}

// NewPage returns a page with the overall verdict, the result of each checker, and a section for
// each violation.
func NewPage(title string, verdicts []clients.Verdict) *report.Page {
	p := &report.Page{Title: title}
	table := report.Table{Caption: "Result of each checker", Columns: []string{"Checker", "Result", "Details"}}
	names := map[string][]string{} // of checkers, by result
	for _, v := range verdicts {
		result := resultOf(v)
		names[result.Text] = append(names[result.Text], v.Judge)
		details := append([]string{v.Violation, v.Undecided}, v.Notes...)
		details = slices.DeleteFunc(details, func(s string) bool { return s == "" })
		table.Add(v.Judge, result, report.Cell{Text: properties[v.Judge], Note: strings.Join(details, "; ")})
	}
	switch {
	case len(names["violated"]) > 0:
		p.Status, p.Verdict = report.Fail, "Violation found: "+strings.Join(names["violated"], ", ")
	case len(names["inconclusive"]) > 0:
		p.Status, p.Verdict = report.Warn, "Inconclusive: "+strings.Join(names["inconclusive"], ", ")
	case len(names["passed"]) == 0:
		p.Status, p.Verdict = report.Warn, "Nothing to check"
	default:
		p.Status, p.Verdict = report.Pass, "No violations"
	}
	p.Summary = fmt.Sprintf("%d of %s passed.", len(names["passed"]), view.Count(len(verdicts), "checker"))
	if skipped := names["skipped"]; len(skipped) > 0 {
		p.Summary += " Skipped: " + strings.Join(skipped, ", ") + "."
	}

	p.Add("Checkers", table)
	for _, v := range verdicts {
		if len(v.Example) > 0 {
			p.Add("Counterexample: "+v.Judge, report.Text("Violation: "+v.Violation+"."),
				timeline(v.Example), requestTable("Conflicting requests", v.Example))
		}
	}
	return p
}

func resultOf(v clients.Verdict) report.Cell {
	checked := fmt.Sprintf("%d %s", v.Checked, v.Unit)
	if v.Unit == "" {
		checked = view.Count(v.Checked, "request")
	}
	switch {
	case v.Violation != "":
		return report.Cell{Text: "violated", Status: report.Fail, Note: checked}
	case v.Undecided != "":
		return report.Cell{Text: "inconclusive", Status: report.Warn, Note: checked}
	case v.Checked == 0:
		return report.Cell{Text: "skipped"}
	}
	return report.Cell{Text: "passed", Status: report.Pass, Note: checked}
}
