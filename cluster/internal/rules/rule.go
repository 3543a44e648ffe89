// Package rules defines fault rules for client requests, and the log of requests received. The
// front door asks a [Set] what to do with each KMS request, applies the [Decision] and appends the
// outcome to a [Log]. The package does no I/O.
//
//	rule.go       the Rule type and its validation
//	errors.go     the errors that a rule can inject
//	set.go        matching and hit counts
//	keys.go       finds the keys that a request names
//	log.go        the bounded request log
//	intercept.go  the hook for observers in the front door's process
package rules

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/inject"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Effect is what a rule does to a request.
type Effect string

// Effects of a rule.
const (
	Error        Effect = "error"             // respond with Rule.Error without executing the request
	Throttle     Effect = "throttle"          // respond with ThrottlingException
	Latency      Effect = "latency"           // delay the request by Rule.Latency
	LostResponse Effect = inject.LostResponse // execute the request, then close the connection
	StaleRead    Effect = "stale-read"        // respond from an earlier state
	Outage       Effect = "outage"            // act as an unavailable Region; see Rule.Mode
)

// Effects returns all effects.
func Effects() []Effect { return []Effect{Error, Throttle, Latency, LostResponse, StaleRead, Outage} }

// Values of Rule.Mode.
const (
	ModeFail   = "fail"   // respond at once with KMSInternalException
	ModeRefuse = "refuse" // close the connection without a response
	ModeHang   = "hang"   // hold the request until the client gives up or the rule is removed
)

// Values of Rule.Attempts.
const (
	AttemptsOne = "one" // each attempt matches and counts separately
	AttemptsAll = "all" // a hit also applies to every retry with the same SDK invocation ID
)

// maxText is the length limit of a rule's key, message and latency, in bytes.
const maxText = 2048

// A Rule injects a fault into the requests that it matches. An empty Operation, Region, Account or
// Key matches every request.
type Rule struct {
	ID     string `json:"id,omitempty"` // assigned by Set.Add
	Effect Effect `json:"effect"`

	Operation string `json:"operation,omitempty"`
	Region    string `json:"region,omitempty"`
	Account   string `json:"account,omitempty"` // the caller's account
	Key       string `json:"key,omitempty"`     // key ID, key ARN, alias name or alias ARN

	Skip        int         `json:"skip,omitempty"`        // number of matching requests to let pass first
	Count       int         `json:"count,omitempty"`       // maximum number of hits; 0 means unlimited
	Probability Probability `json:"probability,omitempty"` // 0 means 1
	Seed        uint64      `json:"seed,omitempty"`        // seeds Probability and Latency
	Attempts    string      `json:"attempts,omitempty"`    // empty means AttemptsOne

	Error   string `json:"error,omitempty"`   // error code; empty means KMSInternalException, or any response for StaleRead
	Message string `json:"message,omitempty"` // empty means a message typical of the error
	Latency Delay  `json:"latency,omitempty"`
	After   string `json:"after,omitempty"` // StaleRead: the operation whose latest change is hidden
	Mode    string `json:"mode,omitempty"`  // Outage: empty means ModeFail

	Hits int `json:"hits"` // maintained by the Set
}

// Probability is the chance that a rule hits a matching request. The zero value means unset.
type Probability float64

// UnmarshalJSON rejects an explicit 0, which would otherwise be treated as unset and make the rule
// affect every matching request.
func (p *Probability) UnmarshalJSON(text []byte) error {
	v := float64(1)
	if err := json.Unmarshal(text, &v); err != nil || v == 0 {
		return fmt.Errorf("probability must be a number above 0 and at most 1, not %.20s", text)
	}
	*p = Probability(v)
	return nil
}

// Delay is a duration such as "200ms", or a distribution in the syntax of lag profiles such as
// "{uniform: [10ms, 50ms]}". In JSON, a distribution may also be an object.
type Delay string

// UnmarshalJSON accepts a string or an object.
func (d *Delay) UnmarshalJSON(text []byte) error {
	if text[0] == '{' {
		*d = Delay(text) // JSON is valid YAML
		return nil
	}
	if json.Unmarshal(text, (*string)(d)) != nil {
		return fmt.Errorf(`latency must be a duration such as "200ms" or a distribution, not %.20s`, text)
	}
	return nil
}

// MarshalJSON returns an object if d was decoded from one, and otherwise a string.
func (d Delay) MarshalJSON() ([]byte, error) {
	if strings.HasPrefix(string(d), "{") && json.Valid([]byte(d)) {
		return []byte(d), nil
	}
	return json.Marshal(string(d))
}

// Validate returns an error if the rule is malformed. It does not check that Region exists.
func (r *Rule) Validate() error {
	if !slices.Contains(Effects(), r.Effect) {
		return fmt.Errorf("unknown effect %.40q: use error, throttle, latency, lost-response, stale-read or outage", r.Effect)
	}
	if max(len(r.Key), len(r.Message), len(r.Latency)) > maxText {
		return fmt.Errorf("key, message and latency must each be at most %d bytes", maxText)
	}
	return cmp.Or(r.validateMatch(), r.validateEffect())
}

func (r *Rule) validateMatch() error {
	_, known := kmsapi.Lookup(r.Operation)
	switch {
	case r.Operation != "" && !known:
		return fmt.Errorf("unknown operation %.60q: use the name of a KMS operation, such as Decrypt", r.Operation)
	case r.Account != "" && !arn.ValidAccount(r.Account):
		return fmt.Errorf("account must be 12 digits, not %.40q", r.Account)
	case r.Key != "" && !parseKey(r.Key).valid():
		return fmt.Errorf("key must be a key ID, a key ARN, an alias name such as alias/app or an alias ARN, not %.100q", r.Key)
	case r.Skip < 0 || r.Count < 0:
		return errors.New("skip and count must not be negative")
	case !(r.Probability >= 0 && r.Probability <= 1):
		return fmt.Errorf("probability must be above 0 and at most 1, not %v", r.Probability)
	case !slices.Contains([]string{"", AttemptsOne, AttemptsAll}, r.Attempts):
		return fmt.Errorf("attempts must be one or all, not %.20q", r.Attempts)
	}
	return nil
}

func (r *Rule) validateEffect() error {
	for _, field := range []struct {
		name, value string
		effects     []Effect
	}{
		{"error", r.Error, []Effect{Error, StaleRead}},
		{"message", r.Message, []Effect{Error, Throttle, Outage}},
		{"latency", string(r.Latency), []Effect{Latency}},
		{"after", r.After, []Effect{StaleRead}},
		{"mode", r.Mode, []Effect{Outage}},
	} {
		if field.value != "" && !slices.Contains(field.effects, r.Effect) {
			return fmt.Errorf("%s does not apply to the effect %s: remove it, or use the effect %s", field.name, r.Effect, field.effects[0])
		}
	}
	after, known := kmsapi.Lookup(r.After)
	switch {
	case r.Error != "" && !knownError(r.Error):
		return fmt.Errorf("unknown error %.80q: use a KMS error code, such as KMSInternalException or NotFoundException", r.Error)
	case r.After != "" && (!known || after.ReadOnly()):
		return fmt.Errorf("after must be an operation that changes state, such as CreateAlias, not %.60q", r.After)
	case !slices.Contains([]string{"", ModeFail, ModeRefuse, ModeHang}, r.Mode):
		return fmt.Errorf("mode must be fail, refuse or hang, not %.20q", r.Mode)
	case r.Effect != Latency:
		return nil
	case r.Latency == "":
		return errors.New("the effect latency needs a latency, such as 200ms")
	}
	if _, err := lagprofile.ParseDist(string(r.Latency)); err != nil {
		return fmt.Errorf("invalid latency: %w", err)
	}
	return nil
}

// String describes the rule in one line, without its ID and hits.
func (r Rule) String() string {
	var b strings.Builder
	b.WriteString(string(r.Effect))
	add := func(set bool, format string, value any) {
		if set {
			fmt.Fprintf(&b, format, value)
		}
	}
	detail := cmp.Or(r.Error, r.Mode, strings.Join(strings.Fields(string(r.Latency)), " "))
	add(detail != "", " (%s)", detail)
	add(true, " on %s", cmp.Or(r.Operation, "every operation"))
	add(r.After != "", " after %s", r.After)
	add(r.Region != "", " in %s", r.Region)
	add(r.Account != "", ", account %s", r.Account)
	add(r.Key != "", ", key %s", r.Key)
	add(r.Skip > 0, ", skip %d", r.Skip)
	add(r.Count > 0, ", count %d", r.Count)
	add(r.Probability > 0 && r.Probability < 1, ", probability %v", r.Probability)
	add(r.Attempts == AttemptsAll, ", %s attempts", r.Attempts)
	return b.String()
}
