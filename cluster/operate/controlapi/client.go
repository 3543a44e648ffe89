package controlapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/peer/network"
)

// Client calls the control API. Its methods return an [*Error] if the server rejects a request.
type Client struct {
	URL        string       // the gateway, such as http://127.0.0.1:4566
	AccessCode string       // required unless the development keys work
	HTTP       *http.Client // nil means http.DefaultClient
	// Note, if not nil, receives the server's progress messages and warnings.
	Note func(format string, args ...any)
}

// ForCluster returns a client for a cluster whose directory is on this machine. It leaves no idle
// connections.
func ForCluster(c *client.Client) (*Client, error) {
	transport := network.HTTP(c.Network)
	transport.DisableKeepAlives = true
	gateway := "http://" + c.Layout.Addr(c.Layout.Port)
	api := &Client{URL: gateway, HTTP: &http.Client{Transport: transport}, Note: c.Note}
	var err error
	if AccessCodeRequired(c) {
		api.AccessCode, err = IssueAccessCode(c.Dir)
	}
	return api, err
}

// Do sends a request to a path below [Prefix] with the JSON body in, and decodes the response into
// out. Both may be nil.
func (c *Client) Do(ctx context.Context, method, path string, in, out any) error {
	resp, err := c.send(ctx, method, path, in)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if out == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(out)
}

// send sends a request and returns its successful response, whose body the caller must close.
func (c *Client) send(ctx context.Context, method, path string, in any) (*http.Response, error) {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return nil, err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(c.URL, "/")+Prefix+path, &body)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	if c.AccessCode != "" {
		r.Header.Set("Authorization", "Bearer "+c.AccessCode)
	}
	resp, err := cmp.Or(c.HTTP, http.DefaultClient).Do(r)
	if err != nil && ctx.Err() != nil { // the server may have executed the request
		return nil, fmt.Errorf("%w: %w", client.ErrUnknown, err)
	}
	if err != nil {
		return nil, fmt.Errorf("the control API does not respond: %w", err)
	}
	readNotices(ctx, resp.Header)
	if c.Note != nil {
		for _, line := range resp.Header.Values(noteHeader) {
			c.Note("%s", line)
		}
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer resp.Body.Close()
		return nil, readError(r, resp)
	}
	return resp, nil
}

// readError returns the error in a failed response to r. Any other body means that the server is not the
// control API.
func readError(r *http.Request, resp *http.Response) *Error {
	failure := &Error{Status: resp.StatusCode}
	err := json.NewDecoder(io.LimitReader(resp.Body, maxBody)).Decode(failure)
	if err != nil || failure.Message == "" {
		failure.Message = fmt.Sprintf("%s %s: status %s; is this a Meridian server with the control API?",
			r.Method, r.URL.Redacted(), resp.Status)
	}
	return failure
}

// call is Client.Do with a typed result.
func call[Out any](ctx context.Context, c *Client, method, path string, in any) (Out, error) {
	var out Out
	err := c.Do(ctx, method, path, in, &out)
	return out, err
}

// AddRule activates a fault rule and returns it with its ID.
func (c *Client) AddRule(ctx context.Context, r rules.Rule) (rules.Rule, error) {
	return call[rules.Rule](ctx, c, http.MethodPost, "/rules", r)
}

// Rules returns the fault rules, oldest first.
func (c *Client) Rules(ctx context.Context) ([]rules.Rule, error) {
	list, err := call[Rules](ctx, c, http.MethodGet, "/rules", nil)
	return list.Rules, err
}

// Rule returns a fault rule with the number of requests that it has affected so far.
func (c *Client) Rule(ctx context.Context, id string) (rules.Rule, error) {
	return call[rules.Rule](ctx, c, http.MethodGet, "/rules/"+url.PathEscape(id), nil)
}

// RemoveRule removes a fault rule and returns it with the number of requests that it affected.
func (c *Client) RemoveRule(ctx context.Context, id string) (rules.Rule, error) {
	return call[rules.Rule](ctx, c, http.MethodDelete, "/rules/"+url.PathEscape(id), nil)
}

// RemovedRule returns a fault rule that was removed recently, by whatever means.
func (c *Client) RemovedRule(ctx context.Context, id string) (rules.Rule, error) {
	return call[rules.Rule](ctx, c, http.MethodGet, "/removed-rules/"+url.PathEscape(id), nil)
}

// Calls returns the logged KMS requests that match f, with one entry per SDK attempt.
func (c *Client) Calls(ctx context.Context, f rules.Filter) (Calls, error) {
	query := url.Values{
		"account":   {f.Account},
		"operation": {f.Operation},
		"region":    {f.Region},
		"after":     {strconv.FormatUint(f.After, 10)},
	}
	return call[Calls](ctx, c, http.MethodGet, "/calls?"+query.Encode(), nil)
}

// Faults lists everything that was injected into the cluster.
func (c *Client) Faults(ctx context.Context) ([]Fault, error) {
	list, err := call[Faults](ctx, c, http.MethodGet, "/faults", nil)
	return list.Faults, err
}

// FaultHistory returns the faults and operator actions that were active at since or later. The zero
// time selects all.
func (c *Client) FaultHistory(ctx context.Context, since time.Time) (faultlog.History, error) {
	query := url.Values{"since": {since.UTC().Format(time.RFC3339Nano)}}
	return call[faultlog.History](ctx, c, http.MethodGet, "/fault-history?"+query.Encode(), nil)
}

// AddFault injects a network fault.
func (c *Client) AddFault(ctx context.Context, f NetworkFault) (Fault, error) {
	return call[Fault](ctx, c, http.MethodPost, "/faults", f)
}

// RemoveFault removes one fault of any kind, and returns it.
func (c *Client) RemoveFault(ctx context.Context, id string) (Fault, error) {
	return call[Fault](ctx, c, http.MethodDelete, "/faults/"+url.PathEscape(id), nil)
}

// Regions lists the Regions and their nodes.
func (c *Client) Regions(ctx context.Context) (Regions, error) {
	return call[Regions](ctx, c, http.MethodGet, "/regions", nil)
}

// OnNodes applies an action (kill, stop, start, restart, pause or resume) to nodes, leaders or whole
// Regions, and returns the names of the affected nodes.
func (c *Client) OnNodes(ctx context.Context, action string, targets ...string) ([]string, error) {
	affected, err := call[Nodes](ctx, c, http.MethodPost, "/nodes/"+action, Nodes{targets})
	return affected.Nodes, err
}

// Partition blocks replication between two Regions.
func (c *Client) Partition(ctx context.Context, p Partition) error {
	return c.Do(ctx, http.MethodPost, "/partitions", p, nil)
}

// StopRegion stops a Region.
func (c *Client) StopRegion(ctx context.Context, region string, o Outage) error {
	return c.Do(ctx, http.MethodPost, "/regions/"+url.PathEscape(region)+"/stop", o, nil)
}

// StartRegion starts a Region and returns when it serves requests.
func (c *Client) StartRegion(ctx context.Context, region string) error {
	return c.Do(ctx, http.MethodPost, "/regions/"+url.PathEscape(region)+"/start", nil, nil)
}

// Heal removes all rules, network faults and outages.
func (c *Client) Heal(ctx context.Context) error {
	return c.Do(ctx, http.MethodPost, "/heal", nil, nil)
}

// AdvanceClock moves Region time forward by d and returns the new time.
func (c *Client) AdvanceClock(ctx context.Context, d time.Duration) (time.Time, error) {
	clock, err := call[Clock](ctx, c, http.MethodPost, "/clock/advance", Advance{By: d.String()})
	return clock.Now, err
}

// WaitConverged waits until no replication is pending.
func (c *Client) WaitConverged(ctx context.Context, timeout time.Duration) error {
	return c.Do(ctx, http.MethodPost, "/converge", Converge{Timeout: timeout.String()}, nil)
}

// Reset returns an in-memory cluster to its initial state.
func (c *Client) Reset(ctx context.Context) error {
	return c.Do(ctx, http.MethodPost, "/reset", nil, nil)
}
