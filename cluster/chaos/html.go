package chaos

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/judge/clients"
	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/internal/escape"
)

//go:embed report.html
var pageText string

// page is the data passed to the HTML report template.
type page struct {
	*Report
	Timeline picture
	Lags     []picture
	Rows     []faultRow
	Doubtful []history.Entry
	Meanings map[Kind]string // descriptions of the fault kinds that occurred
}

// questions maps each checker's name to its description in the HTML report.
var questions = map[string]string{
	"linearizable": "Are the writes and strong reads of each key, alias and grant linearizable?",
	"sessions":     "Does each client get read-your-writes and monotonic reads?",
	"fresh":        "Is every read within the staleness bound of its consistency level?",
	"decrypts":     "Does every ciphertext decrypt correctly in every Region?",
	"converged":    "Do the Regions agree on each key after writes and faults have stopped?",
	"decrypt loop": "Did Decrypt always succeed in every Region that had a quorum?",
	"settled":      "Do the Regions converge within two minutes of the last fault?",
	"logs":         "Does replaying each node's event log reproduce its state, and do a Region's nodes agree?",
	"invariants":   "Do the event logs satisfy the replication protocol's invariants?",
	"secrets":      "Are all files and unauthenticated endpoints free of key material and plaintexts?",
}

// A faultRow is one row of the HTML report's fault table.
type faultRow struct {
	Number     int
	From, Till string
	Text       string
	Nodes      []string
	Error      string
	Late       string
}

// WriteHTML writes the report as a self-contained HTML page with no scripts or external resources.
func (r *Report) WriteHTML(w io.Writer) error {
	t, err := template.New("report").Funcs(template.FuncMap{
		"question": func(judge string) string { return questions[judge] },
		"word":     clients.Verdict.Word,
		"counts":   func(caption string, list []Count) counts { return counts{caption, list} },
		"seconds":  func(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) },
		"millis":   func(d time.Duration) string { return fmt.Sprintf("%d ms", d.Milliseconds()) },
	}).Parse(pageText)
	if err != nil {
		return err
	}
	p := page{Report: r, Timeline: r.timeline(), Lags: r.lagCharts(), Doubtful: r.unknown, Meanings: map[Kind]string{}}
	for i, a := range r.Faults {
		kind, _, _ := strings.Cut(a.Text, " ")
		p.Meanings[Kind(kind)] = kindDescriptions[Kind(kind)]
		p.Rows = append(p.Rows, faultRow{i + 1, r.Clock(a.Begin), r.Clock(a.End), a.Text, a.Nodes, a.Error, a.Late})
	}
	return t.Execute(escape.Writer(w), p)
}

// counts is a captioned table of request counts in the HTML report.
type counts struct {
	Caption string
	Counts  []Count
}

// Clock formats a history timestamp as seconds since the start of the load.
func (r *Report) Clock(at int64) string { return fmt.Sprintf("%.2f s", float64(at-r.LoadBegin)/1e9) }
