package scenario

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/meridian-kms/meridian/replication/check/modelcheck"
)

// Race is the result of a "together" block.
type Race struct {
	modelcheck.Race
	// Provenance says that the outcomes were not measured on AWS.
	Provenance string `json:"provenance"`
}

// legend explains the words of a table. A line is printed if the table matches its pattern.
var legend = [...]struct{ pattern, line string }{
	{`accepts`, "reports: what DescribeKey shows while the fault lasts; accepts: what the block's caller can do next"},
	{`accepts`, "all: use (as in Encrypt or Sign), disable, delete, rotate, replicate and move (UpdatePrimaryRegion)"},
	{`all but`, "all but: all except what follows, which is rejected unless it is in parentheses"},
	{`enable|cancel`, "enable: EnableKey; cancel: CancelKeyDeletion"},
	{`silent|unavailable`, "silent: the Region is down; unavailable: no response, but it may have taken effect"},
	{`\tmissing|, missing`, "missing: the Region does not have the key"},
	{`rotat(ing|ions)`, "rotating: a rotation is in progress; rotations: how many have finished"},
	{`next`, "next imported, next missing: the Region has, or lacks, the key material that is pending rotation"},
	{`automatic`, "automatic: the period of automatic rotation, or off"},
	{` of `, "of REGION: the primary that DescribeKey names"},
	{`lists|omits`, "lists, omits REGION: DescribeKey names a key that is not known to be there, or leaves one out"},
	{`accepts`, "A request in parentheses succeeds without effect. One that needs a cut-off Region does not finish."},
}

// printRace writes a table of the outcomes and, if traces is set, the steps that lead to each.
func printRace(out io.Writer, race *Race, traces bool) {
	const indent = "                 "
	rows, margin, notes := outcomeRows(race), indent, ""
	if race.Fault != nil {
		margin = "  " // the table needs the room
		rows, notes = restRows(race)
		healed := healedLines(race)
		if len(healed) > 1 && len(race.Regions) <= 2 {
			rows = withHealedColumn(rows, race)
		} else { // the column would only repeat itself, or be too wide
			notes += strings.Join(healed, "\n") + "\n\n"
		}
	}
	words := strings.Join(slices.Concat(rows...), "\t") + notes
	for _, entry := range legend {
		if regexp.MustCompile(entry.pattern).MatchString(words) {
			notes += entry.line + "\n"
		}
	}

	fmt.Fprintln(out)
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for _, cells := range rows {
		fmt.Fprintln(table, margin+strings.Join(cells, "\t"))
	}
	_ = table.Flush() // like the rest of the transcript, best effort
	fmt.Fprintln(out)
	for line := range strings.Lines(notes + "! These outcomes were " + race.Provenance + ".\n") {
		fmt.Fprintln(out, strings.TrimRight(margin+line, " \n"))
	}

	fmt.Fprintf(out, "%s%d outcome(s) in %d states; --events adds the steps\n", margin, len(race.Outcomes), race.States)
	for i, o := range race.Outcomes {
		if traces {
			fmt.Fprintf(out, "\n%s%-2d %s\n", indent, i+1, strings.Join(o.Trace, "\n"+indent+"   "))
		}
	}
}

// outcomeRows returns the table of a race without a fault, which starts with two rows of headings.
func outcomeRows(race *Race) [][]string {
	upper, lower := callHeadings(race.Calls)
	rows := [][]string{append(upper, ""), append(lower, race.Regions...)}
	for i, o := range race.Outcomes {
		row := responseCells(i, o)
		for _, key := range o.Keys {
			row = append(row, key.String())
		}
		rows = append(rows, row)
	}
	return rows
}

// restRows is like outcomeRows for a race with a fault. If there are more than two Regions, what one of them accepts in
// every outcome goes into the notes, to save a column.
func restRows(race *Race) (rows [][]string, notes string) {
	upper, lower := callHeadings(race.Calls)
	if len(race.Calls) == 1 {
		upper, lower = []string{"", ""}, []string{"", "response"}
	}
	hasAccepts := make([]bool, len(race.Regions))
	for i, region := range race.Regions {
		upper = append(upper, region)
		lower = append(lower, "reports")
		first := race.Outcomes[0].Views[i].Summary
		differs := func(o *modelcheck.Outcome) bool { return o.Views[i].Summary != first }
		switch {
		case race.Fault.Stops(region):
		case len(race.Regions) > 2 && !slices.ContainsFunc(race.Outcomes, differs):
			notes += region + " always accepts: " + first + "\n"
		default:
			hasAccepts[i] = true
			upper = append(upper, "")
			lower = append(lower, "accepts")
		}
	}
	rows = [][]string{upper, lower}

	for i, o := range race.Outcomes {
		row := responseCells(i, o)
		for j, v := range o.Views {
			row = append(row, o.Report(j))
			if hasAccepts[j] {
				row = append(row, v.Summary)
			}
		}
		rows = append(rows, row)
	}
	return rows, notes
}

// withHealedColumn adds the results of the fault's end to the table of restRows, with a row for each further one.
func withHealedColumn(rows [][]string, race *Race) [][]string {
	table := [][]string{append(rows[0], "after the fault"), append(rows[1], strings.Join(race.Regions, ", "))}
	for i, row := range rows[2:] {
		healed := race.Outcomes[i].Healed
		table = append(table, append(row, modelcheck.KeysText(healed[0])))
		for _, keys := range healed[1:] {
			table = append(table, append(make([]string, len(row)), "or "+modelcheck.KeysText(keys)))
		}
	}
	return table
}

// healedLines returns a line for each result of the fault's end, with the outcomes that can lead to it.
func healedLines(race *Race) (lines []string) {
	numbers := map[string][]string{}
	for i, o := range race.Outcomes {
		for _, keys := range o.Healed {
			result := modelcheck.KeysText(keys)
			numbers[result] = append(numbers[result], strconv.Itoa(i+1))
		}
	}
	for _, result := range slices.Sorted(maps.Keys(numbers)) {
		from := strings.Join(numbers[result], ", ")
		if len(numbers[result]) == len(race.Outcomes) {
			from = "any outcome"
		}
		lines = append(lines, fmt.Sprintf("after the fault: %s (from %s)", result, from))
	}
	return lines
}

// callHeadings returns the two rows of headings above the outcomes' numbers and responses.
func callHeadings(calls []modelcheck.Call) (upper, lower []string) {
	upper, lower = []string{""}, []string{""}
	for _, c := range calls {
		operation := c.Operation
		if c.Target != "" {
			operation += " to " + c.Target
		}
		upper = append(upper, operation)
		lower = append(lower, "in "+c.Region)
	}
	return upper, lower
}

// responseCells returns the number of the outcome with the given index, and its responses.
func responseCells(index int, o *modelcheck.Outcome) []string {
	cells := []string{strconv.Itoa(index + 1)}
	for _, response := range o.Responses {
		cells = append(cells, response.String())
	}
	return cells
}
