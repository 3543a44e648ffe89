package region

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// headerExplain is the request header that asks for an explanation of the authorization decision,
// and the response header that carries it.
const (
	headerExplain        = "x-meridian-explain"
	headerExplainRequest = "X-Meridian-Explain"
	// maxExplanation limits the explanation header, in bytes, because clients reject longer
	// headers.
	maxExplanation = 6 << 10
)

// Values of Explanation.Reason for a query that only validates a policy.
const (
	ValidPolicy   = "valid-policy"
	InvalidPolicy = "invalid-policy"
)

// Explanation is a human-readable account of an authorization decision.
type Explanation struct {
	Action     string     `json:"action"`
	Resource   string     `json:"resource"`
	Principal  string     `json:"principal"`
	Allowed    bool       `json:"allowed"`
	Reason     string     `json:"reason"`            // such as key-policy, identity, root, grant or explicit-deny
	By         string     `json:"by,omitempty"`      // location of the deciding statement or grant
	Via        string     `json:"via,omitempty"`     // key policy statement or grant that delegates to IAM
	Message    string     `json:"message,omitempty"` // error message that a denied caller receives
	Note       string     `json:"note,omitempty"`    // caveat, such as missing identity information
	Problems   []string   `json:"wrong,omitempty"`   // in the submitted policy, with line numbers
	Soft       bool       `json:"soft,omitempty"`    // denied, but let through in audit-only mode
	NearMisses []NearMiss `json:"near,omitempty"`
	// Tested holds the conditions of the statement By, each with the request's values.
	Tested []string `json:"tested,omitempty"`
}

// NearMiss is a policy statement or grant that matched except for the checks listed in Failed.
type NearMiss struct {
	Where  string   `json:"where"`
	Deny   bool     `json:"deny,omitempty"`
	Failed []string `json:"failed"`
}

// newExplanation converts an authorization decision to its human-readable form.
func newExplanation(d keyengine.AuthDecision) Explanation {
	e := Explanation{
		Action: d.Action, Resource: d.Resource, Principal: d.Principal,
		Allowed: d.Allowed, Reason: d.Reason.String(), Message: d.Message, Soft: d.AuditOnly, Tested: d.Conditions,
	}
	e.noteUnsupported(d.Unsupported)
	e.noteWarnings(d.Warnings)
	if d.By.Layer != 0 {
		e.By = d.By.String()
	}
	if d.DelegatedBy.Layer != 0 {
		e.Via = d.DelegatedBy.String()
	}
	for _, n := range d.NearMisses {
		e.NearMisses = append(e.NearMisses, NearMiss{Where: n.String(), Deny: n.Deny, Failed: n.Failed})
	}
	return e
}

// noteUnsupported adds a note about condition keys that a policy uses but Meridian never sets.
func (e *Explanation) noteUnsupported(keys []string) {
	if len(keys) > 0 {
		list := strings.Join(keys, ", ")
		e.addNote(fmt.Sprintf("unsupported condition keys, which Meridian treats as absent: %.1024s", list))
	}
}

// noteWarnings adds a note about conditions that cannot work as intended. It is short enough for a response header.
func (e *Explanation) noteWarnings(warnings []string) {
	const limit = 4
	for _, warning := range warnings[:min(len(warnings), limit)] {
		e.addNote(warning)
	}
	if len(warnings) > limit {
		e.addNote("further conditions have such problems")
	}
}

func (e *Explanation) addNote(note string) {
	if e.Note != "" {
		e.Note += "; "
	}
	e.Note += note
}

// decisionLog collects a request's authorization decisions. It needs a lock because the leader's
// commit goroutine may add a decision after the request has timed out.
type decisionLog struct {
	mu   sync.Mutex
	list []Explanation
}

func (l *decisionLog) add(d keyengine.AuthDecision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := newExplanation(d)
	for i := range l.list { // a request can be authorized more than once: keep the latest decision
		if l.list[i].Action == e.Action && l.list[i].Resource == e.Resource {
			l.list[i] = e
			return
		}
	}
	l.list = append(l.list, e)
}

// setExplainHeader writes the request's authorization decisions to the response header. It omits
// near misses (statements and grants that almost matched) and conditions as needed to fit in maxExplanation.
func setExplainHeader(call *kmsapi.Call) {
	decisions, ok := call.Decisions.(*decisionLog)
	if !ok || call.ResponseHeader(headerExplain) != "" {
		return
	}
	decisions.mu.Lock()
	defer decisions.mu.Unlock()
	if len(decisions.list) == 0 {
		return
	}
	list := append([]Explanation(nil), decisions.list...)
	for {
		b, err := json.Marshal(list)
		if err != nil {
			return
		}
		if text := escapeNonASCII(b); len(text) <= maxExplanation {
			call.Set(headerExplain, text)
			return
		}
		if !dropDetail(list) {
			return
		}
	}
}

// dropDetail removes one near miss or else one condition from the explanation that has the most of
// them. It returns false if none is left.
func dropDetail(list []Explanation) bool {
	e := &list[0]
	for i := range list {
		if len(list[i].NearMisses)+len(list[i].Tested) > len(e.NearMisses)+len(e.Tested) {
			e = &list[i]
		}
	}
	switch {
	case len(e.NearMisses) > 0:
		e.NearMisses = e.NearMisses[:len(e.NearMisses)-1]
	case len(e.Tested) > 0:
		e.Tested = e.Tested[:len(e.Tested)-1]
	default:
		return false
	}
	return true
}

// escapeNonASCII rewrites the non-ASCII characters in JSON as \u escapes, for use in an HTTP
// header.
func escapeNonASCII(b []byte) string {
	const hex = "0123456789abcdef"
	out := make([]byte, 0, len(b))
	for _, r := range string(b) {
		if r < 0x80 {
			out = append(out, byte(r))
			continue
		}
		units := []rune{r}
		if r > 0xffff {
			r -= 0x10000
			units = []rune{0xd800 + r>>10, 0xdc00 + r&0x3ff}
		}
		for _, u := range units {
			out = append(out, '\\', 'u', hex[u>>12&15], hex[u>>8&15], hex[u>>4&15], hex[u&15])
		}
	}
	return string(out)
}
