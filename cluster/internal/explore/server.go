package explore

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/frontdoor"
	"github.com/meridian-kms/meridian/cluster/inprocess"
	"github.com/meridian-kms/meridian/cluster/internal/embedded"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/stale"
	"github.com/meridian-kms/meridian/replication"
)

const (
	// minStalePolls is the minimum number of stale responses of a repeated stale read.
	minStalePolls = 5
	// convergeTimeout bounds the wait for replication after a change of a multi-Region key.
	convergeTimeout = 30 * time.Second
	// maxSDKAttempts is the attempt at which a lasting fault ends an SDK's retries. It exceeds the
	// usual default of 3. Terraform's 25 attempts would take hours and look like a hang.
	maxSDKAttempts = 4
	// maxCalls bounds the calls recorded in one run, in case the command retries in a tight loop.
	maxCalls = 100_000
)

// A Call is one attempt of a KMS request. It holds no plaintext or key material.
type Call struct {
	Operation string       `json:"operation"`
	Region    string       `json:"region"`
	Key       string       `json:"key,omitempty"`   // the key or alias that the request names
	Status    int          `json:"status"`          // 0 if the client got no response
	Error     string       `json:"error,omitempty"` // error code
	Message   string       `json:"message,omitempty"`
	Injected  rules.Effect `json:"injected,omitempty"` // by any rule, including the command's own
	Faulted   bool         `json:"faulted,omitempty"`  // the run's fault hit this attempt

	invocationID string
	fields       string // names of the request's fields, sorted
	alternatives []stale.Alternative
}

func (c Call) mutating() bool {
	op, ok := kmsapi.Lookup(c.Operation)
	return ok && op.Mutating()
}

// A server is the private cluster of one run.
type server struct {
	cluster  *inprocess.Cluster
	options  *Options
	rules    rules.Set
	settings replication.Settings // at startup

	// mu is held for the whole of each request. Serving one at a time gives each log record a single
	// cause, and makes runs repeatable.
	mu       sync.Mutex
	accounts map[string]bool // accounts that may own keys
	active   *recording      // nil during setup and reruns
}

// A recording is what the server observed during one execution of the command.
type recording struct {
	fault    Fault // the zero value in the baseline
	ruleID   string
	calls    []Call
	hits     int
	firstHit time.Time
	lag      time.Duration // age of the hidden change at the last stale response
	seen     bool          // an earlier response had already reflected the hidden change

	faultedAttempts map[string]int // by SDK invocation ID
}

func startServer(ctx context.Context, o *Options) (s *server, err error) {
	s = &server{options: o, accounts: map[string]bool{}}
	config := &embedded.Config{
		Log:  o.Log,
		Door: frontdoor.Config{Version: o.Version, Rules: &s.rules, Intercept: s.intercept},
	}
	config.Regions, config.Seeds = o.Regions, o.Seeds
	s.cluster, err = embedded.Start(ctx, config)
	if err != nil {
		return nil, fmt.Errorf("start the server: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.settings, _ = s.cluster.Client().ReplicationSettings() // Start has just read them
	for _, k := range o.Seeds.Keys {
		s.accounts[k.Account] = true
	}
	return s, nil
}

func (s *server) url() string {
	file := s.cluster.Client().File
	return "http://" + file.Addr(file.Port)
}

// regions returns the running Regions, including those started on demand.
func (s *server) regions() []string { return s.cluster.Client().File.Names() }

// begin starts to record calls and to inject f, unless f is the zero value. Earlier changes are out
// of the reach of stale reads from now on.
func (s *server) begin(ctx context.Context, f Fault) error {
	if err := s.cluster.StartRegions(ctx, f.Region); err != nil { // a rule needs a running Region
		return err
	}
	for _, region := range s.regions() {
		// An operator's DescribeKey clears the undo log for stale reads, as it does after seeding.
		err := s.cluster.Client().Call(ctx, region, "000000000000", "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: new("alias/meridian-explore")}, nil)
		if ignoreAPIError(err) != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active = &recording{fault: f, faultedAttempts: map[string]int{}}
	if f.Kind == "" {
		return nil
	}
	rule, err := s.rules.Add(f.rule())
	s.active.ruleID = rule.ID
	return err
}

// end removes all fault rules and returns the recording.
func (s *server) end() *recording {
	s.rules.Clear() // first, because a rule of the command may be holding a request
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.active
	s.active = nil
	return r
}

// intercept is the front door's [rules.Interceptor].
func (s *server) intercept(ctx context.Context, req *rules.Request, next func() rules.Response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.active
	call := Call{Operation: req.Operation, Region: req.Region, invocationID: strings.Clone(req.InvocationID)}
	if r != nil && (r.fault.Kind == "" || r.fault.Kind == StaleRead) {
		call.alternatives, _ = req.Alternatives() // an invalid request has none
		if r.fault.Repeat && r.hits >= minStalePolls && time.Since(r.firstHit) >= s.options.MinStale {
			s.rules.Remove(r.ruleID)
		}
	}
	req.StopRetries = r != nil && !s.options.mustSurvive(r.fault) && r.faultedAttempts[req.InvocationID] >= maxSDKAttempts-1
	resp := next()
	call.describe(req, resp)
	if call.mutating() && call.Error == "" {
		if req.Account != "" {
			s.accounts[strings.Clone(req.Account)] = true
		}
		if bytes.Contains(req.Body, []byte("mrk-")) {
			s.awaitReplication(ctx)
		}
	}
	if r != nil && len(r.calls) < maxCalls {
		rule, _ := s.rules.Get(r.ruleID)
		r.add(call, rule.Hits)
	}
}

// describe fills in the key and the outcome.
func (c *Call) describe(req *rules.Request, resp rules.Response) {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(req.Body, &fields) // a malformed request has no fields
	c.fields = strings.Join(slices.Sorted(maps.Keys(fields)), ",")
	c.Key = fmt.Sprintf("%.320s", cmp.Or(string(req.Fields.AliasName), string(req.Fields.KeyID)))
	c.Status, c.Injected = resp.Status, resp.Injected
	switch {
	case resp.Error != nil:
		c.Error, c.Message = resp.Error.Code, resp.Error.Message
	case resp.Status != http.StatusOK && resp.Status != 0:
		c.Error = http.StatusText(resp.Status)
	}
}

// add appends a call. hits is the hit count of the fault's rule after the call.
func (r *recording) add(c Call, hits int) {
	switch {
	case hits > r.hits:
		if r.hits == 0 {
			r.firstHit = time.Now()
		}
		c.Faulted, r.hits = true, hits
	case r.fault.Kind == LastingError && c.Injected != "": // a rule does not count the SDK's retries
		c.Faulted = r.faultedAttempts[c.invocationID] > 0
	}
	if c.Faulted && c.invocationID != "" {
		r.faultedAttempts[c.invocationID]++
	}
	if i := r.fault.selects(c.alternatives); c.Faulted && i >= 0 {
		hidden := c.alternatives[i]
		r.lag = hidden.Age
		r.seen = r.seen || slices.ContainsFunc(r.calls, func(x Call) bool {
			return !x.Faulted && x.Region == c.Region && slices.ContainsFunc(x.alternatives, func(a stale.Alternative) bool { return a.Before == hidden.Before })
		})
	}
	r.calls = append(r.calls, c)
}

// awaitReplication waits until all Regions have a change, so that only the injected fault can make
// a response stale. It does not wait if the command itself has slowed or cut replication.
func (s *server) awaitReplication(ctx context.Context) {
	faults, _ := s.cluster.Client().Faults() // if the files are unreadable, the wait is bounded anyway
	settings, _ := s.cluster.Client().ReplicationSettings()
	if len(faults) > 0 || len(settings.Paused) > 0 || !reflect.DeepEqual(settings.Lag, s.settings.Lag) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), convergeTimeout)
	defer cancel()
	if _, err := s.cluster.Client().AwaitConverged(ctx); err != nil {
		s.options.Log.Warn("continuing before the Regions have converged", "err", err)
	}
}
