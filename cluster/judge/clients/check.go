package clients

import (
	"cmp"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/escape"
	"github.com/meridian-kms/meridian/cluster/judge/history"
)

// Options configures the history checkers.
type Options struct {
	// Search limits the linearizability check of each key, alias or grant. A timeout makes the
	// verdict undecided. The default is 30 seconds.
	Search time.Duration
}

// A Verdict is the result of one checker, whose name is in the Judge field.
type Verdict struct {
	Judge     string          `json:"judge"`
	Checked   int             `json:"checked"`             // number of items checked
	Unit      string          `json:"unit,omitempty"`      // unit of Checked; empty means "calls"
	Violation string          `json:"violation,omitempty"` // description of the violation; empty if none
	Undecided string          `json:"undecided,omitempty"` // why the check was inconclusive, if it was
	Notes     []string        `json:"notes,omitempty"`     // statistics and other details
	Example   []history.Entry `json:"example,omitempty"`   // requests that form a counterexample
}

// OK reports whether the check was conclusive and found no violation.
func (v Verdict) OK() bool { return v.Violation == "" && v.Undecided == "" }

// Word returns "ok", "VIOLATED", "undecided", or "unjudged" if the checker had nothing to check.
func (v Verdict) Word() string {
	switch {
	case v.Violation != "":
		return "VIOLATED"
	case v.Undecided != "":
		return "undecided"
	case v.Checked == 0:
		return "unjudged"
	}
	return "ok"
}

// String formats the verdict as multi-line text, including its notes and counterexample.
func (v Verdict) String() string {
	var b strings.Builder
	escape.Fprintf(&b, "%-13s %-9s %7d %s", v.Judge, v.Word(), v.Checked, cmp.Or(v.Unit, "calls"))
	for _, note := range v.Notes {
		escape.Fprintf(&b, "\n    %s", note)
	}
	for _, text := range []string{v.Violation, v.Undecided} {
		if text != "" {
			escape.Fprintf(&b, "\n    %s", text)
		}
	}
	for _, e := range v.Example {
		escape.Fprintf(&b, "\n      %s", e)
	}
	return b.String()
}

// skipReasons explains, for each checker, which requests a history lacks if nothing was checked.
var skipReasons = map[string]string{
	"linearizable": "no request writes a key, alias or grant, or reads one at the default or strong consistency level",
	"sessions":     "no DescribeKey response at level session or stronger can be traced to a recorded write; give each write a unique description",
	"fresh":        "no DescribeKey response can be traced to a recorded write; give each write a unique description",
	"decrypts":     "no Decrypt request uses a ciphertext that was created during the recording",
	"converged":    "no multi-Region key was read after writes and faults had stopped; only `meridian chaos` marks that point in a recording",
}

// All runs every checker in this package on the history. A checker that had nothing to check gets
// a note with the reason.
func All(h *history.History, o Options) []Verdict {
	verdicts := []Verdict{Linearizable(h, o), Sessions(h), Fresh(h), Decrypts(h), Converged(h)}
	for i, v := range verdicts {
		if v.OK() && v.Checked == 0 {
			verdicts[i].Notes = append(v.Notes, "skipped: "+skipReasons[v.Judge])
		}
	}
	return verdicts
}
