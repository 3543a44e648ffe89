package e2e

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/compare/bench"
)

// The programs that TestFootprint compares, which are also the columns of its table.
const (
	localKMS = "local-kms"
	moto     = "moto"
	earlier  = "earlier"
	current  = "current"
)

// footprintTable collects samples by row and program. Rows keep the order of their first samples.
type footprintTable struct {
	rows    []string
	samples map[[2]string][]float64
}

func (f *footprintTable) add(row, program string, value float64) {
	if f.samples == nil {
		f.samples = map[[2]string][]float64{}
	}
	if !slices.Contains(f.rows, row) {
		f.rows = append(f.rows, row)
	}
	cell := [2]string{row, program}
	f.samples[cell] = append(f.samples[cell], value)
}

// markdown formats the table. Ratios pair the samples of the same round, so that a change in the
// machine's load affects both sides.
func (f *footprintTable) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "| Median (range) | %s | %s | %s | %s | %[4]s / %[3]s |\n|---|---|---|---|---|---|\n", localKMS, moto, earlier, current)
	for _, row := range f.rows {
		before, after := f.samples[[2]string{row, earlier}], f.samples[[2]string{row, current}]
		var ratios []float64
		for i := range min(len(before), len(after)) {
			if before[i] > 0 {
				ratios = append(ratios, after[i]/before[i])
			}
		}
		fmt.Fprintf(&b, "| %s |", row)
		for _, program := range []string{localKMS, moto, earlier, current} {
			fmt.Fprintf(&b, " %s |", summarize(f.samples[[2]string{row, program}]))
		}
		fmt.Fprintf(&b, " %s |\n", summarize(ratios))
	}
	return b.String()
}

// summarize formats the median and range of samples with three significant digits.
func summarize(samples []float64) string {
	if len(samples) == 0 {
		return ""
	}
	format := func(v float64) string {
		if v >= 100 {
			return strconv.Itoa(int(math.Round(v)))
		}
		return strconv.FormatFloat(v, 'g', 3, 64)
	}
	s := bench.SpreadOf(samples)
	if s.Min == s.Max {
		return format(s.Median)
	}
	return fmt.Sprintf("%s (%s–%s)", format(s.Median), format(s.Min), format(s.Max))
}

func TestFootprintTable(t *testing.T) {
	var f footprintTable
	for _, round := range [][2]float64{{100, 90}, {2000, 500}, {400, 40}} {
		f.add("start", earlier, round[0])
		f.add("start", current, round[1])
		f.add("ports", localKMS, 1)
	}
	f.add("idle", earlier, 0)
	f.add("idle", current, 0.012345)
	// The median ratio of "start" is 0.25, whereas the ratio of its medians is 0.225.
	const want = `| Median (range) | local-kms | moto | earlier | current | current / earlier |
|---|---|---|---|---|---|
| start |  |  | 400 (100–2000) | 90 (40–500) | 0.25 (0.1–0.9) |
| ports | 1 |  |  |  |  |
| idle |  |  | 0 | 0.0123 |  |
`
	if got := f.markdown(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
