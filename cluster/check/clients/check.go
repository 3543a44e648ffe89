package clients

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/advice"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
)

// Options configures the history checkers.
type Options struct {
	// SearchTimeout limits the linearizability check of each object. A timeout makes the
	// verdict undecided. The default is 30 seconds.
	SearchTimeout time.Duration
}

// A Verdict is the result of one checker, whose name is in the Checker field.
type Verdict struct {
	Checker   string          `json:"judge"`
	Checked   int             `json:"checked"`             // number of items checked
	Unit      string          `json:"unit,omitempty"`      // unit of Checked; empty means "calls"
	Violation string          `json:"violation,omitempty"` // description of the violation; empty if none
	Undecided string          `json:"undecided,omitempty"` // why the check was inconclusive, if it was
	Notes     []string        `json:"notes,omitempty"`     // statistics and other details
	Example   []history.Entry `json:"example,omitempty"`   // requests that form a counterexample
	// Violations counts all violations by operation, if the checker judges single requests.
	Violations Tally `json:"violationsByOperation,omitempty"`
	// Wrong is the position in Example, from 1, of the response that contradicts the others, or 0 if unknown.
	Wrong int `json:"wrong,omitempty"`
	// Subject is what the violation concerns, for Meridian's own commands. Most checkers leave it nil.
	Subject *diagnosis.Subject `json:"-"`

	// Coverage describes all checkers of a history together. Only the verdict "linearizable" has it.
	Coverage *Coverage `json:"coverage,omitempty"`
	// Writes has an item for each write operation in the history, by name. Only the verdict "logged" has it.
	Writes []WriteCount `json:"writes,omitempty"`
	// UnreadLogs lists the Regions with writes whose event log the recording lacks. Only the verdict "logged" has it.
	UnreadLogs []string `json:"-"`
}

// A WriteCount says how many writes of one operation the checker "logged" covered. Retries do not count.
type WriteCount struct {
	Operation    string `json:"operation"`
	Acknowledged int    `json:"acknowledged"`
	DuringFault  int    `json:"duringFault"` // acknowledged writes that overlapped an injected fault
	Checked      int    `json:"judged"`      // acknowledged writes that were compared with the log
}

// Coverage says how many of a history's responses the checkers compared with their model.
type Coverage struct {
	Completed int         `json:"answered"` // requests whose outcome is known
	Checked   int         `json:"judged"`
	Skipped   []SkipCount `json:"unjudged,omitempty"` // the others, with the commonest reason first
	Notes     []string    `json:"notes,omitempty"`    // which files were checked, and what they lack

	Bypassed uint64   `json:"bypassed,omitempty"` // requests that went to a node's own port, and were not recorded
	Caveats  []string `json:"caveats,omitempty"`  // which state of the keys was not judged
}

// SkipCount counts the requests that were not checked for one reason.
type SkipCount struct {
	Reason   string `json:"reason"`
	Requests int    `json:"requests"`
}

// Summary formats the coverage of the verdicts as lines of text. It returns "" if none has a [Coverage].
func Summary(verdicts []Verdict) string {
	var b strings.Builder
	for _, v := range verdicts {
		summarizeWrites(&b, v.Writes)
		c := v.Coverage
		if c == nil {
			continue
		}
		for _, note := range c.Notes {
			escape.Fprintf(&b, "%s\n", note)
		}
		escape.Fprintf(&b, "judged %d of %d answered calls", c.Checked, c.Completed)
		if c.Completed > 0 {
			permille := 1000 * c.Checked / c.Completed // rounds down, so that 100% means all
			escape.Fprintf(&b, " (%d.%d%%)", permille/10, permille%10)
		}
		b.WriteByte('\n')
		for _, u := range c.Skipped {
			escape.Fprintf(&b, "    %d unjudged: %s\n", u.Requests, u.Reason)
		}
		switch {
		case c.Bypassed == 1:
			b.WriteString("1 request bypassed the recording: it went to a node's own port\n")
		case c.Bypassed > 1:
			escape.Fprintf(&b, "%d requests bypassed the recording: they went to a node's own port\n", c.Bypassed)
		}
		for _, caveat := range c.Caveats {
			escape.Fprintf(&b, "%s\n", caveat)
		}
		if c.Checked == 0 {
			b.WriteString("nothing was judged, so this check says nothing about consistency\n")
		}
	}
	return b.String()
}

// summarizeWrites prints a line for each operation on the life cycle of multi-Region keys, and one for the others.
func summarizeWrites(b *strings.Builder, counts []WriteCount) {
	if len(counts) == 0 {
		return
	}
	lines := []WriteCount{
		{Operation: "CreateKey"},
		{Operation: "ReplicateKey"},
		{Operation: "UpdatePrimaryRegion"},
		{Operation: "other writes"},
	}
	for _, count := range counts {
		i := slices.IndexFunc(lines, func(line WriteCount) bool { return line.Operation == count.Operation })
		if i < 0 {
			i = len(lines) - 1
		}
		lines[i].Acknowledged += count.Acknowledged
		lines[i].DuringFault += count.DuringFault
		lines[i].Checked += count.Checked
	}
	for _, line := range lines {
		escape.Fprintf(b, "%-19s %5d acknowledged, %4d during a fault, %5d judged\n",
			line.Operation, line.Acknowledged, line.DuringFault, line.Checked)
	}
}

// OK reports whether the check was conclusive and found no violation.
func (v Verdict) OK() bool { return v.Violation == "" && v.Undecided == "" }

// Result returns "ok", "VIOLATED", "undecided", or "unjudged" if the checker had nothing to check.
func (v Verdict) Result() string {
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
	escape.Fprintf(&b, "%-13s %-9s %7d %s", v.Checker, v.Result(), v.Checked, cmp.Or(v.Unit, "calls"))
	for _, text := range []string{v.Violation, v.Undecided} {
		if text != "" {
			escape.Fprintf(&b, "\n    %s", text)
		}
	}
	for _, e := range v.Example {
		if e.Line > 0 {
			escape.Fprintf(&b, "\n      %s: %s", showPlace(e.File, e.Line), e)
		} else {
			escape.Fprintf(&b, "\n      %s", e)
		}
	}
	if tally := v.Violations.String(); tally != "" {
		escape.Fprintf(&b, "\n    %s", tally)
	}
	for _, note := range v.Notes {
		escape.Fprintf(&b, "\n    %s", note)
	}
	return b.String()
}

// skipReasons explains, for each checker, which requests a history lacks if nothing was checked.
var skipReasons = map[string]string{
	linearizable: "no request writes a key, alias or grant, or reads one at the default or strong consistency level",
	sessions:     "no request reads a key, alias or grant at the level session or a stronger one",
	fresh:        "no request reads a key, alias or grant",
	decrypts:     "no request uses a ciphertext, signature or MAC that was created during the recording",
	converged:    "no multi-Region key was read after writes and faults had stopped" + advice.RecordStopHint,
	replicated:   "no response shows the shared properties of a multi-Region key while the history is complete",
	responses:    "no request has a response",
	isolation:    "no successful request is about a key or lists any, or the recording lacks their accounts",
	access: "no request has both a known caller and a key policy without conditions that the recording shows, " +
		"or authorization is soft",
}

// CheckAll runs every checker in this package on the history. A checker that had nothing to check gets
// a note with the reason. The last verdict is "logged", if the history has writes.
func CheckAll(h *history.History, o Options) []Verdict {
	found := check(h, o, true)
	var verdicts []Verdict
	for _, name := range checkers {
		v := found.verdict(name)
		if v.OK() && v.Checked == 0 {
			v.Notes = append(v.Notes, "skipped: "+skipReasons[name])
		}
		if name == linearizable && v.OK() && lacksHits(h) {
			v.Undecided = history.HitsMissed
		}
		verdicts = append(verdicts, v)
	}
	if v := checkLogged(h); len(v.Writes) > 0 {
		verdicts = append(verdicts, v)
	}
	return verdicts
}

// lacksHits reports whether a fault rule may have hit requests of which the recording does not say so.
func lacksHits(h *history.History) bool {
	c := newConditions(h)
	return c.missedHits && len(c.rules) > 0
}

// Join appends others to verdicts, but keeps "logged" after them, so that no position depends on whether there were
// writes. Only "progress" and the verdicts after it, which later releases added to chaos runs, follow "logged".
func Join(verdicts []Verdict, others ...Verdict) []Verdict {
	tail := func(list []Verdict) int {
		i := slices.IndexFunc(list, func(v Verdict) bool { return v.Checker == logged || v.Checker == "progress" })
		if i < 0 {
			return len(list)
		}
		return i
	}
	n, m := tail(verdicts), tail(others)
	return slices.Concat(verdicts[:n], others[:m], verdicts[n:], others[m:])
}
