package frontdoor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/eventual"
	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/awsjson"
	"github.com/meridian-kms/meridian/region/forward"
	"github.com/meridian-kms/meridian/region/httpserver"
	"github.com/meridian-kms/meridian/region/inject"
	"github.com/meridian-kms/meridian/region/sigv4"
	"github.com/meridian-kms/meridian/region/stale"
	"github.com/meridian-kms/meridian/region/sts"
)

// Rules returns the front door's fault rules.
func (d *Door) Rules() *rules.Set { return d.rules }

// Calls returns the front door's request log.
func (d *Door) Calls() *rules.Log { return d.calls }

func (d *Door) initFaults(c Config) {
	d.rules, d.calls, d.intercept = cmp.Or(c.Rules, new(rules.Set)), cmp.Or(c.Calls, new(rules.Log)), c.Intercept
	d.rules.Check, d.eventual = d.checkRule, eventual.New(c.File)
}

// checkRule rejects a rule that this cluster cannot apply.
func (d *Door) checkRule(r rules.Rule) error {
	if r.Effect == rules.StaleRead && !d.file.AllowsStaleReads() {
		return eventual.ErrNotAllowed
	}
	if r.Region != "" && d.pool(r.Region) == nil {
		return fmt.Errorf("unknown Region %.40q: this cluster serves %s", r.Region, strings.Join(d.file.Names(), ", "))
	}
	if r.Effect == rules.LostResponse && len(d.file.Authority) == 0 {
		return errors.New("lost-response needs authenticated connections to the nodes, but this cluster has no certificate authority: create a new cluster")
	}
	return nil
}

// exchange holds the state of a KMS request while the front door applies fault rules to it.
type exchange struct {
	rules.Request
	w        http.ResponseWriter
	r        *http.Request
	pool     *pool
	start    time.Time
	injected rules.Effect // the fault that determined the outcome, if any
	logged   bool
}

// serveRouted serves a request whose Region is known. Only KMS operations are subject to fault
// rules, recorded and logged.
func (d *Door) serveRouted(w http.ResponseWriter, r *http.Request, p *pool, id string, body []byte) response {
	op, ok := kmsapi.Lookup(operation(r))
	if !ok || sigv4.ScopeService(r) == sts.Service {
		return d.proxy(w, r, p, id, body)
	}
	x := exchange{w: w, r: r, pool: p, start: time.Now(), Request: rules.Request{
		Operation: op.Name, Region: p.region, RequestID: id, InvocationID: r.Header.Get(invocationHeader), Body: body,
	}}
	if d.intercept != nil {
		return d.serveIntercepted(x)
	}
	return d.serveKMS(&x)
}

// serveIntercepted takes x by value, so that x escapes to the heap only if there is an interceptor.
func (d *Door) serveIntercepted(x exchange) (resp response) {
	httpserver.ReleaseSlot(x.r.Context()) // the interceptor may block
	x.Alternatives = func() ([]stale.Alternative, error) { return d.probe(&x) }
	d.intercept(x.r.Context(), &x.Request, func() rules.Response {
		resp = d.serveKMS(&x)
		if x.StopRetries && x.injected != "" && resp.Status >= http.StatusInternalServerError {
			resp.Status = http.StatusBadRequest
		}
		return rules.Response{Status: resp.Status, Body: resp.Body, Injected: x.injected}
	})
	return resp
}

func (d *Door) serveKMS(x *exchange) (resp response) {
	pending := d.recorder.begin(x.r, x.Region, x.Body)
	if d.rules.Empty() {
		resp = d.forwardLagged(x)
	} else {
		faulty := *x // keeps x off the heap while there are no rules
		resp = d.applyRules(&faulty)
		*x = faulty
	}
	d.recorder.end(pending, resp, x.injected) // a lost response is recorded as the node sent it
	if x.injected == rules.LostResponse {
		resp = response{}
	}
	d.logCall(x, resp)
	return resp
}

// forward sends the request to a node, and notes the account that the node authenticated.
func (d *Door) forward(x *exchange, directives ...string) response {
	if x.injected != "" && len(directives) == 0 {
		directives = []string{inject.Directive{Effect: string(x.injected)}.String()}
	}
	resp := d.proxy(x.w, x.r, x.pool, x.RequestID, x.Body, directives...)
	x.Account = cmp.Or(resp.Header.Get(awsjson.AccountHeader), x.Account)
	return resp
}

func (d *Door) logCall(x *exchange, resp response) {
	if !x.logged {
		x.logged = true
		d.calls.Append(&x.Request, rules.Response{Status: resp.Status, Body: resp.Body, Injected: x.injected}, x.start)
	}
}

// applyRules serves a request with the faults that the rules select.
func (d *Door) applyRules(x *exchange) response {
	d.identify(x)
	decision := d.rules.Decide(&x.Request)
	for _, hit := range decision.Delays {
		x.injected = rules.Latency
		if !wait(x.r.Context(), time.After(hit.Delay), hit.Removed) {
			return response{}
		}
	}
	if len(decision.Stale) > 0 {
		return d.forwardStale(x, decision.Stale)
	}
	hit := decision.Fault
	if hit == nil {
		return d.forwardLagged(x)
	}
	if x.injected = hit.Rule.Effect; x.injected == rules.LostResponse {
		return d.forward(x)
	}
	if apiErr := hit.Rule.APIError(&x.Request); apiErr != nil {
		if x.injected != rules.Outage { // an unavailable Region writes no audit records
			d.dryRun(x, inject.Directive{Effect: string(x.injected), Code: apiErr.Code, Message: apiErr.Message})
		}
		return errorResponse(x.w, x.RequestID, apiErr)
	}
	if hit.Rule.Mode == rules.ModeHang {
		d.logCall(x, response{}) // now, so that a client that times out finds its request in the log
		wait(x.r.Context(), nil, hit.Removed)
	}
	return response{}
}

// identify sets x.Account to the caller's account. Only nodes can resolve identity-file keys and
// session credentials, so it queries a node, unless the access key's account is cached and no fault
// rule needs an up-to-date account.
func (d *Door) identify(x *exchange) {
	key := sigv4.ScopeAccessKey(x.r)
	x.Account = d.recorder.account(key)
	if x.Account == "" || d.rules.NeedsAccount(&x.Request) {
		x.Account = cmp.Or(d.dryRun(x, inject.Directive{}), x.Account)
	}
	if account, ok := sigv4.DevelopmentAccountOf(key); ok && x.Account == "" { // no node is ready
		x.Account = account
	}
}

// dryRun has a node authenticate the request without executing it. If directive carries an injected
// error, the node writes that error to its audit log. dryRun returns the caller's account, or "" if
// the signature is invalid or no node responds. It does not wait for a node to become ready.
func (d *Door) dryRun(x *exchange, directive inject.Directive) (account string) {
	directive.DryRun = true
	r := x.r.WithContext(x.r.Context())
	r.URL = &url.URL{Path: inject.DryRunPath, RawQuery: r.URL.RawQuery}
	extraHeader := http.Header{forward.RequestIDHeader: {x.RequestID, directive.String()}}
	var tried []*backend
	for b := x.pool.pick(nil, 0); b != nil; b = x.pool.pick(tried, 0) {
		resp := forward.Response{Header: http.Header{}}
		if _, err := b.conns.Exchange(r.Context(), d.timing.attemptTimeout, r, x.Body, extraHeader, &resp); err == nil {
			return resp.Header.Get(awsjson.AccountHeader)
		}
		tried = append(tried, b)
	}
	return ""
}

// wait blocks until the timer fires or the rule is removed. It returns false if the client
// disconnects first.
func wait(ctx context.Context, timer <-chan time.Time, removed <-chan struct{}) bool {
	httpserver.ReleaseSlot(ctx)
	select {
	case <-timer:
	case <-removed:
	case <-ctx.Done():
		return false
	}
	return true
}
