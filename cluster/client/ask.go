package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
)

// How long a node may take for an answer.
const (
	adminTime  = 2 * time.Second
	replayTime = 2 * time.Minute // about the past: it reads its event log from the first record for that
)

// Place finds the Region or the node that a name means: us-east-1/leader is the node that leads now.
func (c *Client) Place(ctx context.Context, name string) (string, error) {
	if region, ok := strings.CutSuffix(name, "/leader"); ok {
		if r, ok := c.File.Region(region); ok {
			leader, _ := LeaderOf(c.Statuses(ctx, r))
			if leader == "" {
				return "", fmt.Errorf("%s has no leader now", region)
			}
			return leader, nil
		}
	}
	return name, c.Check(name)
}

// Resolve returns the nodes that a target names: "us-east-1/2", "us-east-1/leader", "us-east-1" (all).
func (c *Client) Resolve(ctx context.Context, target string) ([]string, error) {
	target, err := c.Place(ctx, target)
	if err != nil {
		return nil, err
	}
	if r, ok := c.File.Region(target); ok {
		return r.Names(), nil
	}
	return []string{target}, nil
}

// LeaderOf returns the node that says it leads, in the greatest term; empty: none.
func LeaderOf(statuses map[string]control.Status) (name string, term uint64) {
	for _, s := range statuses {
		if s.Role == control.Leader && s.Term >= term {
			name, term = s.Name, s.Term
		}
	}
	return name, term
}

// Statuses asks all running nodes of a Region for their status. Nodes that do not answer are left out.
func (c *Client) Statuses(ctx context.Context, r *layout.Region) map[string]control.Status {
	answers := make([]control.Status, len(r.Nodes))
	var g errgroup.Group
	for i, n := range r.Nodes {
		g.Go(func() error {
			answers[i], _ = c.NodeStatus(ctx, n.Name)
			return nil
		})
	}
	_ = g.Wait()
	statuses := make(map[string]control.Status)
	for i, s := range answers {
		if s.Name == r.Nodes[i].Name {
			statuses[s.Name] = s
		}
	}
	return statuses
}

// NodeStatus asks a node for its status, unless it is known not to run.
func (c *Client) NodeStatus(ctx context.Context, name string) (control.Status, error) {
	if n, ok := c.File.Node(name); (!ok || !n.Remote) && !process.Node(c.Dir, name).Runs() {
		return control.Status{}, fmt.Errorf("node %s does not run", name)
	}
	node, err := control.Connect(c.Network, c.Dir, name)
	if err != nil {
		return control.Status{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, adminTime)
	defer cancel()
	s, err := node.Status(ctx)
	if err == nil && (s.ClusterID != c.File.ID || s.Name != name) {
		err = fmt.Errorf("the admin socket of %s is that of %q", name, s.Name)
	}
	return s, err
}

// Leader connects to the leader of a Region.
func (c *Client) Leader(ctx context.Context, r *layout.Region) (*control.Client, error) {
	leader, _ := LeaderOf(c.Statuses(ctx, r))
	if leader == "" {
		return nil, fmt.Errorf("%s has no leader", r.Name)
	}
	return control.Connect(c.Network, c.Dir, leader)
}

// anyNode connects to a node of a Region that answers: the leader, or else the one with the most of the log.
func (c *Client) anyNode(ctx context.Context, r *layout.Region) (*control.Client, error) {
	said := c.Statuses(ctx, r)
	name, _ := LeaderOf(said)
	if name == "" {
		best := uint64(0)
		for _, s := range said {
			if s.Seq >= best {
				name, best = s.Name, s.Seq
			}
		}
	}
	if name == "" {
		return nil, fmt.Errorf("no node of %s answers: start one with `meridian start %s`", r.Name, r.Nodes[0].Name)
	}
	return control.Connect(c.Network, c.Dir, name)
}

// askEach asks Regions at the same time, each at the node that find connects to, and names those that did not answer in time. An
// error means that the question makes no sense.
func askEach[T any](
	ctx context.Context, regions []*layout.Region, find func(context.Context, *layout.Region) (*control.Client, error),
	within time.Duration, ask func(*control.Client, context.Context) (T, error),
) (answers []T, silent []string, err error) {
	said, heard := make([]T, len(regions)), make([]bool, len(regions))
	g, ctx := errgroup.WithContext(ctx)
	for i, r := range regions {
		g.Go(func() error {
			node, err := find(ctx, r)
			if err != nil {
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, within)
			defer cancel()
			said[i], err = ask(node, ctx)
			heard[i] = err == nil
			if err = refused(err); errors.Is(err, ErrUsage) {
				return err
			}
			return nil
		})
	}
	err = g.Wait()
	for i, r := range regions {
		if heard[i] {
			answers = append(answers, said[i])
		} else {
			silent = append(silent, r.Name)
		}
	}
	return answers, silent, err
}

// refused turns a node's error into an ErrUsage if the node says that the question makes no sense.
func refused(err error) error {
	var no *control.Refusal
	if errors.As(err, &no) && no.Status == http.StatusBadRequest {
		return fmt.Errorf("%w: %s", ErrUsage, no.Reason)
	}
	return err
}

// Call makes a call of the API at a Region's leader, as the root of an account. An error of the API is a *control.Fault.
func (c *Client) Call(ctx context.Context, region, account, operation string, in, out any) error {
	return c.call(ctx, region, control.Call{Account: account, Operation: operation}, in, out)
}

// SeedCall is like [Client.Call] for a request from a seed file, whose tags may contain any character.
func (c *Client) SeedCall(ctx context.Context, region, account, operation string, in, out any) error {
	return c.call(ctx, region, control.Call{Account: account, Operation: operation, Seeding: true}, in, out)
}

func (c *Client) call(ctx context.Context, region string, request control.Call, in, out any) error {
	r, err := c.Region(region)
	if err != nil {
		return err
	}
	leader, err := c.Leader(ctx, r)
	if err != nil {
		return err
	}
	if request.Input, err = json.Marshal(in); err != nil {
		return err
	}
	answer, err := leader.Call(ctx, request)
	if err == nil && answer.Fault != nil {
		err = answer.Fault
	}
	if err != nil {
		return fmt.Errorf("%s in %s: %w", request.Operation, region, err)
	}
	if out == nil || len(answer.Output) == 0 {
		return nil
	}
	return json.Unmarshal(answer.Output, out)
}

// IsFault says whether err is an error of the API with that code.
func IsFault(err error, code string) bool {
	var fault *control.Fault
	return errors.As(err, &fault) && fault.Code == code
}

// Wait waits; an error: ctx ended first.
func Wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// Pace is how often to look for something that comes soon or late: after moments at first, then less and less often.
type Pace struct{ next time.Duration }

// NewPace returns a Pace for a new wait.
func NewPace() *Pace { return &Pace{next: 2 * time.Millisecond} }

// Wait waits until the next look; an error: ctx ended first.
func (p *Pace) Wait(ctx context.Context) error {
	now := p.next
	p.next = min(2*now, 50*time.Millisecond)
	return Wait(ctx, now)
}
