package kmstest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// Effect is what a [Rule] does to a request.
type Effect string

// Effects of a rule.
const (
	Error        Effect = "error"         // respond with Rule.Error without executing the request
	Throttle     Effect = "throttle"      // respond with ThrottlingException
	Latency      Effect = "latency"       // delay the request by Rule.Latency
	LostResponse Effect = "lost-response" // execute the request, then close the connection
	StaleRead    Effect = "stale-read"    // respond from the state before a recent change
	Outage       Effect = "outage"        // act as an unavailable Region; see Rule.Mode
	ShortPage    Effect = "short-page"    // respond to the first request of a listing with no items and a marker
)

// AllAccounts as Rule.Account matches the requests of every account.
const AllAccounts = "*"

// Rule injects a fault into client requests. Only Effect is required. An empty Operation, Region,
// Caller or Key matches all requests.
type Rule struct {
	Effect Effect

	Operation string // such as "Decrypt", or a list such as "Encrypt,Decrypt"
	Region    string // one Region, or a comma-separated list
	Key       string // key ID, key ARN, alias name or alias ARN
	Account   string // the caller's account; defaults to the test's, or all on a private server or with Caller
	Caller    string // ARN of a user, role or session, or an access key ID

	Skip        int           // number of matching requests to let pass first
	Count       int           // maximum number of hits; 0 means unlimited
	Probability float64       // chance of a hit; 0 means 1
	Seed        uint64        // seeds Probability and Distribution
	AllAttempts bool          // a hit also applies to the SDK's retries of that request
	For         time.Duration // real time after which the rule expires; 0 means never

	Error        string        // the error code for Error (default KMSInternalException), or the outcome for StaleRead
	Message      string        // replaces the error's usual message
	Latency      time.Duration // for Latency: a fixed delay
	Distribution string        // for Latency: a random delay, such as "{uniform: [10ms, 50ms]}"
	After        string        // for StaleRead: the operation whose latest change is hidden
	Mode         OutageMode    // for Outage

	Optional      bool // do not fail the test if the rule never matches
	FirstAttempts bool // retries never match, so a client that retries succeeds
}

// ActiveRule is a rule that [KMS.AddRule] has added.
type ActiveRule struct {
	kms      *KMS
	optional bool

	mu      sync.Mutex
	state   rules.Rule // final once removed is set
	removed bool
}

// AddRule adds a fault rule until the test ends. A rule that is removed without any hits fails the
// test unless it is optional, because the test did not exercise what it meant to.
func (k *KMS) AddRule(r Rule) *ActiveRule {
	k.t.Helper()
	rule := rules.Rule{
		Effect: rules.Effect(r.Effect), Operation: r.Operation, Region: r.Region, Caller: r.Caller, Key: r.Key,
		Skip: r.Skip, Count: r.Count, Probability: rules.Probability(r.Probability), Seed: r.Seed,
		Error: r.Error, Message: r.Message, Latency: rules.Delay(r.Distribution), After: r.After, Mode: string(r.Mode),
	}
	// An empty rule.Account matches all accounts. It stays empty for AllAccounts, and if only Caller is given.
	switch {
	case r.Account == "" && r.Caller == "":
		rule.Account = k.scope() // the test's account, or all accounts on a private server
	case r.Account != AllAccounts:
		rule.Account = r.Account
	}
	if r.For != 0 {
		rule.For = r.For.String()
	}
	switch {
	case r.AllAttempts && r.FirstAttempts:
		k.t.Fatal("a rule cannot have both AllAttempts and FirstAttempts")
	case r.AllAttempts:
		rule.Attempts = rules.AttemptsAll
	case r.FirstAttempts:
		rule.Attempts = rules.AttemptsFirst
	}
	if r.Latency != 0 {
		if r.Distribution != "" {
			k.t.Fatal("a rule cannot have both Latency and Distribution")
		}
		rule.Latency = rules.Delay(r.Latency.String())
	}
	rule, err := k.api.AddRule(k.t.Context(), rule)
	OK(k.t, err)
	active := &ActiveRule{kms: k, optional: r.Optional, state: rule}
	k.track(fault{kind: ruleFault, name: rule.ID, undo: active.remove}) // undone when the test ends
	return active
}

// scope returns the account to which rules and calls are restricted, or "" for all.
func (k *KMS) scope() string {
	if k.allAccounts {
		return ""
	}
	return k.account
}

// Hits returns the number of requests that the rule has affected.
func (r *ActiveRule) Hits() int {
	t := r.kms.t
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.removed {
		state, err := r.fetch(context.WithoutCancel(t.Context()), r.kms.api.Rule)
		OK(t, err)
		r.state = state
	}
	return r.state.Hits
}

// Remove removes the rule before the test ends.
func (r *ActiveRule) Remove() {
	r.kms.t.Helper()
	r.mu.Lock()
	id := r.state.ID
	r.mu.Unlock()
	OK(r.kms.t, r.kms.undo(func(f fault) bool { return f.kind == ruleFault && f.name == id }))
}

// fetch returns the rule's state from send or, if a heal or a reset has removed the rule, its final one.
func (r *ActiveRule) fetch(
	ctx context.Context, send func(context.Context, string) (rules.Rule, error),
) (rules.Rule, error) {
	state, err := send(ctx, r.state.ID)
	if !isNotFound(err) {
		return state, err
	}
	state, err = r.kms.api.RemovedRule(ctx, r.state.ID)
	if isNotFound(err) {
		return state, fmt.Errorf("the hits of the removed rule %s are unknown: "+
			"the server keeps them only for its last 2,000 rules", r.state.ID)
	}
	return state, err
}

func isNotFound(err error) bool {
	failure, ok := errors.AsType[*controlapi.Error](err)
	return ok && failure.Status == http.StatusNotFound
}

func (r *ActiveRule) remove(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	state, err := r.fetch(ctx, r.kms.api.RemoveRule)
	if err != nil {
		return fmt.Errorf("cannot remove the rule %q: %w", r.state, err)
	}
	r.state, r.removed = state, true
	if state.Hits == 0 && !r.optional && !r.kms.t.Skipped() {
		r.kms.t.Errorf("the rule %q never matched a request: correct it, or set Optional", state)
	}
	return nil
}

// Call is one attempt of a request. It never contains plaintext or key material.
type Call struct {
	Time         time.Time
	Region       string
	Account      string
	Operation    string
	KeyID        string // as sent, or else as in the response; may be empty
	Status       int    // HTTP status; 0 if the client got no response
	Error        string // error code; empty on success
	Injected     Effect // empty if no rule changed the outcome
	RequestID    string
	InvocationID string // shared by the SDK's attempts of one request
	Latency      time.Duration
}

// CallFilter selects calls. Empty fields match all.
type CallFilter struct {
	Operation string
	Region    string
}

// Calls returns the attempts that the server has received during the test, oldest first: those of
// the test's account, or all on a private server. It fails the test if the server's bounded log has
// overwritten any.
func (k *KMS) Calls(f CallFilter) []Call {
	k.t.Helper()
	filter := rules.Filter{Account: k.scope(), Operation: f.Operation, Region: f.Region, After: k.after}
	log, err := k.api.Calls(context.WithoutCancel(k.t.Context()), filter)
	OK(k.t, err)
	if log.Dropped > 0 {
		k.t.Fatalf("the list of calls is incomplete: the server's log is bounded and has dropped up to %d", log.Dropped)
	}
	calls := make([]Call, len(log.Calls))
	for i, c := range log.Calls {
		calls[i] = Call{
			Time:         c.Time,
			Region:       c.Region,
			Account:      c.Account,
			Operation:    c.Operation,
			KeyID:        c.KeyID,
			Status:       c.Status,
			Error:        c.Error,
			Injected:     Effect(c.Injected),
			RequestID:    c.RequestID,
			InvocationID: c.InvocationID,
			Latency:      time.Duration(c.LatencyMs * float64(time.Millisecond)),
		}
	}
	return calls
}
