package checkreport

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/report"
)

// A recording can hold millions of lines, which no browser can lay out.
const (
	maxRows     = 5000 // of one list
	pageRows    = 100  // of a list, that one click shows
	maxTimeline = 40   // requests
	maxGroups   = 8    // rows of a table of errors
	maxNames    = 3    // operations or faults in a cell
)

// Requests are the requests of a recording, and the faults that were active meanwhile. Every count
// and plot of a report comes from one Requests, so that they agree.
type Requests struct {
	Window   Window
	faults   []Fault
	all      []request // in order of start time
	byResult [resultCount][]request
}

// NewRequests classifies the requests of a recording.
func NewRequests(h *history.History) *Requests {
	r := &Requests{}
	for _, entries := range [][]history.Entry{h.Entries, h.Injected} {
		for i := range entries {
			r.Window.End = max(r.Window.End, entries[i].End)
		}
	}
	for _, m := range h.Marks {
		if !isLogRead(m) { // the idle time before it would look like an outage
			r.Window.End = max(r.Window.End, m.At)
		}
	}
	var causes []Fault
	r.faults, causes = faultsOf(h, r.Window.End)
	r.all = classify(h, causes)
	for _, request := range r.all {
		r.byResult[request.result] = append(r.byResult[request.result], request)
	}
	return r
}

// Summary says how many requests had each result, and how many have an unknown outcome.
func (r *Requests) Summary() string {
	var parts []string
	for result, requests := range r.byResult {
		if len(requests) > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", len(requests), results[result].Text))
		}
	}
	if len(parts) == 0 {
		return "No requests."
	}
	text := view.Count(len(r.all), "request") + ": " + strings.Join(parts, ", ") + "."
	unknown := 0
	for _, request := range r.all {
		if request.Outcome == history.Unknown {
			unknown++
		}
	}
	if unknown > 0 {
		text += fmt.Sprintf(" Of the failures, %d may have taken effect.", unknown)
	}
	return text
}

// Failures returns a table of the requests that failed, for each kind of cause.
func (r *Requests) Failures() (blocks []report.Block) {
	for _, result := range []result{unexplained, failedByFault, abandoned} {
		if requests := r.byResult[result]; len(requests) > 0 {
			caption := view.Count(len(requests), "request") + " " + results[result].Text
			blocks = append(blocks, errorTable(caption, requests))
		}
	}
	if len(blocks) > 0 {
		blocks = append(blocks, report.Text(fmt.Sprintf("A failure is attributed to a fault that can cause it, "+
			"and that was active during the request or up to %.0f s before.", seconds(recoveryTime))))
	}
	if requests := r.byResult[early]; len(requests) > 0 {
		caption := view.Count(len(requests), "request") + " failed because a replica had not arrived"
		blocks = append(blocks, errorTable(caption, requests),
			report.Text("That is correct: ReplicateKey can respond before the other Region has the replica."))
	}
	return blocks
}

// Rejections returns the table of the requests that were rejected for a reason of their own, if any.
func (r *Requests) Rejections() []report.Block {
	requests := r.byResult[rejected]
	if len(requests) == 0 {
		return nil
	}
	caption := view.Count(len(requests), "request") + " rejected for the parameters, permissions or key state"
	return []report.Block{errorTable(caption, requests)}
}

// FailureList returns a collapsed list of the requests in [Requests.Failures], if there are any.
func (r *Requests) FailureList() []report.Block {
	by := r.byResult
	failed := slices.Concat(by[unexplained], by[failedByFault], by[abandoned], by[early])
	return collapsedList("Each request that failed", failed)
}

// A group is the requests that have something in common.
type group struct {
	name     string
	requests []request
}

// groupBy groups requests by name, with the largest group first. If there are more than limit groups,
// the last one, "other", holds the smallest.
func groupBy(requests []request, limit int, nameOf func(request) string) []group {
	byName := map[string][]request{}
	for _, r := range requests {
		name := nameOf(r)
		byName[name] = append(byName[name], r)
	}
	var groups []group
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		groups = append(groups, group{name, byName[name]})
	}
	slices.SortStableFunc(groups, func(a, b group) int { return len(b.requests) - len(a.requests) })
	if len(groups) <= limit {
		return groups
	}
	other := group{name: "other"}
	for _, g := range groups[limit-1:] {
		other.requests = append(other.requests, g.requests...)
	}
	return append(groups[:limit-1], other)
}

// errorTable summarizes unsuccessful requests that have the same result, with a row for each error. Failures get a row
// per Region, and a column with the faults that caused them, if any did.
func errorTable(caption string, requests []request) report.Table {
	table := report.Table{Caption: caption, Columns: []string{"Error", "Requests", "Time (s)"}, Wide: true}
	result := requests[0].result
	hasCauses := slices.ContainsFunc(requests, func(r request) bool { return len(r.causes) > 0 })
	if hasCauses {
		table.Columns = append(table.Columns, "Faults")
	}
	nameOf := func(r request) string {
		if result == rejected {
			return errorName(r.Entry)
		}
		return errorName(r.Entry) + " in " + r.Region
	}
	for _, g := range groupBy(requests, maxGroups, nameOf) {
		var operations, causes []string
		period := Window{Begin: g.requests[0].Start}
		for _, r := range g.requests {
			operations = append(operations, r.Operation)
			causes = append(causes, r.causes...)
			period.Begin = min(period.Begin, r.Start)
			period.End = max(period.End, r.End)
		}
		row := []any{
			report.Cell{Text: g.name, Note: commonest(operations, ", "), Status: results[result].Status},
			len(g.requests),
			report.Number("%.1f–%.1f", seconds(period.Begin), seconds(period.End)),
		}
		if hasCauses {
			row = append(row, commonest(causes, "; "))
		}
		table.Add(row...)
	}
	return table
}

// commonest joins the most frequent names, and says how many others there are.
func commonest(names []string, separator string) string {
	counts := map[string]int{}
	for _, name := range names {
		counts[name]++
	}
	names = slices.Sorted(maps.Keys(counts))
	slices.SortStableFunc(names, func(a, b string) int { return counts[b] - counts[a] })
	if len(names) <= maxNames {
		return strings.Join(names, separator)
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], separator), len(names)-maxNames)
}

// Counts returns a table of the results of each group of requests, with their totals.
func (r *Requests) Counts(caption, column string, nameOf func(*history.Entry) string) report.Table {
	table := report.Table{Caption: caption, Columns: []string{column, "Requests"}}
	for _, result := range results {
		table.Columns = append(table.Columns, strings.ToUpper(result.Text[:1])+result.Text[1:])
	}
	table.Columns = append(table.Columns, "Maximum latency")

	groups := groupBy(r.all, maxRows, func(r request) string { return nameOf(r.Entry) })
	slices.SortFunc(groups, func(a, b group) int { return cmp.Compare(a.name, b.name) })
	for _, g := range append(groups, group{"Total", r.all}) {
		var counts [resultCount]int
		var slowest int64
		for _, r := range g.requests {
			counts[r.result]++
			slowest = max(slowest, r.End-r.Start)
		}
		row := []any{g.name, len(g.requests)}
		for _, n := range counts {
			row = append(row, n)
		}
		table.Add(append(row, report.Number("%.0f ms", milliseconds(slowest)))...)
	}
	return table
}

// collapsedList returns [list] behind a summary, or nothing if there are no requests.
func collapsedList(summary string, requests []request) []report.Block {
	if len(requests) == 0 {
		return nil
	}
	summary = fmt.Sprintf("%s (%d)", summary, len(requests))
	return []report.Block{report.Details{Summary: summary, Blocks: list("Requests", requests)}}
}

// list returns a table of requests. A long one is split into parts that the reader expands.
func list(caption string, requests []request) (blocks []report.Block) {
	if len(requests) <= pageRows {
		return []report.Block{requestTable(caption, requests)}
	}
	if len(requests) > maxRows {
		text := fmt.Sprintf("These are the first %d of %d. The recording has the rest.", maxRows, len(requests))
		blocks = append(blocks, report.Text(text))
		requests = requests[:maxRows]
	}
	for part := range slices.Chunk(requests, pageRows) {
		first, last := part[0], part[len(part)-1]
		summary := fmt.Sprintf("Line %s at %.2f s to line %s at %.2f s",
			first.line(), seconds(first.Start), last.line(), seconds(last.Start))
		table := requestTable(caption+": "+summary, part)
		blocks = append(blocks, report.Details{Summary: summary, Blocks: []report.Block{table}})
	}
	return blocks
}

func requestTable(caption string, requests []request) report.Table {
	table := report.Table{
		Caption: caption,
		Columns: []string{"Line", "Request", "Result", "Node and client", "Start (s)", "Latency (ms)"},
		Wide:    true,
	}
	for _, r := range requests {
		operation := report.Cell{Text: r.Operation, Note: fields(r.Request)}
		if r.Level != "" {
			operation.Text += " (" + r.Level + ")"
		}
		if attempts := max(r.Attempts, len(r.EarlierIDs)+1); attempts > 1 {
			operation.Text += fmt.Sprintf(" (retried: %d attempts)", attempts)
		} else if r.Retry {
			operation.Text += " (a retry)"
		}
		node := report.Cell{Text: cmp.Or(r.Node, r.Region), Note: r.Client}
		table.Add(report.Number("%s", r.line()), operation, r.resultCell(), node,
			report.Number("%.3f", seconds(r.Start)), report.Number("%.2f", milliseconds(r.End-r.Start)))
	}
	return table
}

func (r request) resultCell() report.Cell {
	cell := results[r.result]
	var notes []string
	if r.result == succeeded {
		notes = append(notes, fields(r.Response))
	} else {
		cell.Text = errorName(r.Entry)
	}
	if r.Outcome == history.Unknown {
		notes = append(notes, "may have taken effect")
	}
	if r.Injected != "" {
		cell.Text += " (fault rule: " + r.Injected + ")"
	} else if len(r.causes) > 0 {
		notes = append(notes, "faults: "+commonest(r.causes, "; "))
	}
	if r.wrong {
		cell.Text = "wrong response: " + cell.Text
		cell.Status = report.Fail
	}
	cell.Note = strings.Join(notes, "; ")
	return cell
}

// fields formats a recorded request or response as JSON with spaces at which lines can wrap.
func fields(v any) string {
	text, _ := json.MarshalIndent(v, "", "") // cannot fail for these types
	// A recording's "material" is the ID of key material, which readers could mistake for the secret.
	replacer := strings.NewReplacer("\n", " ", `"material":`, `"materialId":`)
	inner := replacer.Replace(string(text[1 : len(text)-1]))
	return strings.TrimSpace(digest.ReplaceAllString(inner, `"$1…"`))
}

// digest matches a hash in JSON, of which the first digits are enough to compare requests.
var digest = regexp.MustCompile(`"([0-9a-f]{12})[0-9a-f]{20,}"`)
