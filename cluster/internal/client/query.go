package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// Timeouts for admin requests to a node.
const (
	adminTimeout  = 2 * time.Second
	replayTimeout = 2 * time.Minute // for point-in-time queries, which replay the event log from the start
)

// ResolveLeader translates "us-east-1/leader" or "us-east-1/follower" to the name of the node that has
// that role now. Any other Region or node name is validated and returned unchanged.
func (c *Client) ResolveLeader(ctx context.Context, name string) (string, error) {
	if noderole.Of(name) == "" {
		return name, c.Check(name)
	}
	if err := noderole.CheckSingle(name); err != nil {
		return "", fmt.Errorf("%w: %w", ErrUsage, err)
	}
	nodes, err := c.Resolve(ctx, name)
	if err != nil {
		return "", err
	}
	return nodes[0], nil
}

// Resolve expands a target to node names. The target is a node ("us-east-1/2"), a whole Region ("us-east-1"),
// or a role: "us-east-1/leader", "us-east-1/follower" or "us-east-1/majority".
func (c *Client) Resolve(ctx context.Context, target string) ([]string, error) {
	if r, ok := c.Layout.Region(target); ok {
		return r.Names(), nil
	}
	if r, ok := c.Layout.Region(layout.RegionOf(target)); ok && noderole.Of(target) != "" {
		return noderole.Resolve(ctx, target, c.roleFacts(ctx, r))
	}
	if err := c.Check(target); err != nil {
		return nil, err
	}
	return []string{target}, nil
}

// AwaitElections waits until each Region in which targets name a role has a leader. It does not wait for a Region that
// cannot elect one, and gives up after ten election timeouts. Resolving the role then reports the missing leader.
func (c *Client) AwaitElections(ctx context.Context, targets ...string) {
	const poll = 20 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, 10*c.Layout.ElectionTimeout())
	defer cancel()
	for _, target := range targets {
		r, ok := c.Layout.Region(layout.RegionOf(target))
		if !ok || noderole.Of(target) == "" {
			continue
		}
		for ctx.Err() == nil && c.isElecting(ctx, r) {
			wake.Sleep(ctx, poll)
		}
	}
}

// isElecting reports whether a Region has no leader, but a majority of voters that can reach each other.
func (c *Client) isElecting(ctx context.Context, r *layout.Region) bool {
	statuses := c.Statuses(ctx, r)
	if leader, _ := LeaderOf(statuses); leader != "" {
		return false
	}
	var running []string
	for _, n := range r.Voters() {
		if status, responded := statuses[n.Name]; responded && !status.Paused {
			running = append(running, n.Name)
		}
	}
	faults, _ := c.Faults() // without them, the wait only lasts longer
	return len(linkfault.Faults(faults).Electable(running, len(r.Voters()))) > 0
}

func (c *Client) roleFacts(ctx context.Context, r *layout.Region) noderole.Facts {
	statuses := c.Statuses(ctx, r)
	leader, _ := LeaderOf(statuses)
	isRunningVoter := func(name string) bool {
		n, _ := c.Layout.Node(name)
		status, responded := statuses[name]
		running := (responded && !status.Paused) || process.Node(c.Dir, name).Running()
		return running && !n.ReadReplica
	}
	facts := noderole.Facts{Leader: leader, Nodes: r.Names(), IsRunningVoter: isRunningVoter}
	for _, n := range r.Nodes {
		if n.ReadReplica {
			facts.ReadReplicas = append(facts.ReadReplicas, n.Name)
		}
	}
	return facts
}

// LeaderOf returns the node that claims leadership in the highest Raft term. The name is empty if
// no node claims it.
func LeaderOf(statuses map[string]adminapi.Status) (name string, term uint64) {
	for _, s := range statuses {
		if s.Role == adminapi.Leader && s.Term >= term {
			name, term = s.Name, s.Term
		}
	}
	return name, term
}

// Statuses fetches the status of a Region's nodes concurrently, keyed by node name. Nodes that do
// not respond are omitted.
func (c *Client) Statuses(ctx context.Context, r *layout.Region) map[string]adminapi.Status {
	responses := make([]adminapi.Status, len(r.Nodes))
	var g errgroup.Group
	for i, n := range r.Nodes {
		g.Go(func() error {
			responses[i], _ = c.NodeStatus(ctx, n.Name)
			return nil
		})
	}
	_ = g.Wait()
	statuses := make(map[string]adminapi.Status)
	for i, s := range responses {
		if s.Name == r.Nodes[i].Name {
			statuses[s.Name] = s
		}
	}
	return statuses
}

// NodeStatus fetches one node's status. It fails immediately for a local node whose process is not
// running.
func (c *Client) NodeStatus(ctx context.Context, name string) (adminapi.Status, error) {
	n, known := c.Layout.Node(name)
	remote := known && n.Remote
	if !remote && !process.Node(c.Dir, name).Running() {
		return adminapi.Status{}, errkind.Conflict.Errorf("node %s is not running", name)
	}
	node, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return adminapi.Status{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	s, err := node.Status(ctx)
	if err == nil && (s.ClusterID != c.Layout.ID || s.Name != name) {
		err = fmt.Errorf("the admin socket of %s belongs to a different node (%q)", name, s.Name)
	}
	return s, err
}

// Leader returns an admin client for the Region's current Raft leader.
func (c *Client) Leader(ctx context.Context, r *layout.Region) (*adminapi.Client, error) {
	leader, _ := LeaderOf(c.Statuses(ctx, r))
	if leader == "" {
		return nil, errkind.Conflict.Errorf("%s has no leader", r.Name)
	}
	return adminapi.Connect(c.Network, c.Dir, leader)
}

// queryRegions runs query concurrently on one node per Region, chosen by find. Regions that fail, or
// whose node is not ready after timeout, are listed in silent. It returns an error only if a node rejects the
// query as invalid.
func queryRegions[T any](
	ctx context.Context, regions []*layout.Region, find func(context.Context, *layout.Region) (*adminapi.Client, error),
	timeout time.Duration, query func(*adminapi.Client, context.Context) (T, error),
) (responses []T, silent []string, err error) {
	results := make([]T, len(regions))
	responded := make([]bool, len(regions))
	g, ctx := errgroup.WithContext(ctx)
	for i, r := range regions {
		g.Go(func() error {
			node, err := find(ctx, r)
			if err != nil {
				return nil
			}
			ctx, cancel := node.WhileReady(ctx, timeout)
			defer cancel()
			results[i], err = query(node, ctx)
			responded[i] = err == nil
			err = asUsageError(err)
			if errors.Is(err, ErrUsage) {
				return err
			}
			return nil
		})
	}
	err = g.Wait()
	for i, r := range regions {
		if responded[i] {
			responses = append(responses, results[i])
		} else {
			silent = append(silent, r.Name)
		}
	}
	return responses, silent, err
}

// asUsageError converts a node's HTTP 400 response to ErrUsage. Other errors pass through.
func asUsageError(err error) error {
	var rejection *adminapi.ResponseError
	if errors.As(err, &rejection) && rejection.Status == http.StatusBadRequest {
		return fmt.Errorf("%w: %s", ErrUsage, rejection.Reason)
	}
	return err
}

// Call sends a KMS request to a Region's leader as the root principal of account. A KMS API error
// is returned as a wrapped *adminapi.APIError.
func (c *Client) Call(ctx context.Context, region, account, operation string, in, out any) error {
	r, err := c.Region(region)
	if err != nil {
		return err
	}
	leader, err := c.Leader(ctx, r)
	if err != nil {
		return err
	}
	request := adminapi.Call{Account: account, Operation: operation}
	if request.Input, err = json.Marshal(in); err != nil {
		return err
	}
	resp, err := leader.Call(ctx, request)
	if err == nil {
		err = resp.Decode(out)
	}
	if err != nil {
		return fmt.Errorf("%s in %s: %w", operation, region, err)
	}
	return nil
}

// IsAPIError reports whether err is a KMS API error with the given code.
func IsAPIError(err error, code string) bool {
	var apiErr *adminapi.APIError
	return errors.As(err, &apiErr) && apiErr.Code == code
}

// Backoff is an exponential backoff for polling loops. The delay grows from 0.5 ms to at most 50 ms
// by a quarter at a time, so a loop overshoots its condition by about a quarter of its wait at most.
type Backoff struct{ next time.Duration }

// NewBackoff returns a Backoff at its initial delay.
func NewBackoff() *Backoff { return &Backoff{next: 500 * time.Microsecond} }

// Wait sleeps for the current delay and increases it, or returns ctx's error if ctx is done first.
func (b *Backoff) Wait(ctx context.Context) error {
	now := b.next
	b.next = min(now+now/4, 50*time.Millisecond)
	return wake.Sleep(ctx, now)
}
