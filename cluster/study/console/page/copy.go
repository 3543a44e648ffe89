package page

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/internal/shellquote"
)

const (
	// MaxSession is the maximum size of a request to copy a session, in bytes.
	MaxSession = 8 << 20
	// commandTime is how long a command takes to start in the trial run for a shell.
	commandTime = 2 * time.Second
	// resendTime is how long a message takes on a lossy link in the trial run with bad luck.
	resendTime = 2 * time.Second
	// defaultServer is where `meridian up` serves.
	defaultServer = "http://127.0.0.1:4566"
)

// copyRequest asks for a copy of the user's session on the map.
type copyRequest struct {
	Clicks []click `json:"clicks"`
	Shell  bool    `json:"shell"`  // commands instead of a scenario
	Server string  `json:"server"` // URL at which the page reaches the cluster; empty on the static site
}

// copyResult has either the copy or the reason why there is none.
type copyResult struct {
	Text      string `json:"text,omitempty"`
	Rejection string `json:"refusal,omitempty"`
}

// copySession returns a copy of the session in body, once that has passed in the simulator.
func (h *Handler) copySession(ctx context.Context, body io.Reader) (copyResult, error) {
	request, err := decodeBody[copyRequest](body)
	if err != nil {
		return copyResult{}, err
	}
	var ids []string
	for i, c := range request.Clicks {
		if (c.Request == nil && c.Key != "") || (c.Request != nil && len(c.Request.At) != 1) {
			return copyResult{}, BadRequestError(fmt.Sprintf("Action %d is not a request to one Region.", i+1))
		}
		if c.Before == nil {
			return copyResult{Rejection: "The cluster's state was unknown " + request.position(i) + "."}, nil
		}
		if row := c.Before.key(c.Key); row != nil && !canRecreate(row) {
			const text = "Key %s is a %s key of account %s with the origin %s. A copy can create only symmetric keys " +
				"of the default account."
			return copyResult{Rejection: fmt.Sprintf(text, row.Key, row.Spec, row.Account, row.Origin)}, nil
		}
		ids = append(ids, c.Key)
	}
	end, err := withCluster(h, func(c Cluster) (*observation, error) { return observe(ctx, c, ids) })
	if err != nil {
		return copyResult{}, err
	}
	if request.Shell && request.Server != "" && !end.DevelopmentKeys {
		return copyResult{Rejection: "The commands need the access key `test`, which this cluster rejects."}, nil
	}

	r := newReplay(request.Clicks, end)
	text, stepAt := r.scenario(end)
	s, err := scenario.Parse("copy", text)
	if err != nil {
		return copyResult{Rejection: "The actions make no valid scenario: " + err.Error()}, nil
	}
	// A result that depends on the pace would not repeat on real nodes, or in a shell.
	for _, p := range []pace{{}, {pause: commandTime}, {lossDelay: resendTime}} {
		report, err := simulate(ctx, s, p)
		if err != nil {
			return copyResult{}, err
		}
		if report.Verdict != scenario.Passed {
			return copyResult{Rejection: r.withKeyIDs(request.rejection(&report, stepAt))}, nil
		}
	}
	if request.Shell {
		text = r.commands(request.Server)
	}
	return copyResult{Text: text}, nil
}

// position says where the click with index i is in the session.
func (r *copyRequest) position(i int) string {
	if i == len(r.Clicks) {
		return "after your last action"
	}
	if request := r.Clicks[i].Request; request != nil {
		return fmt.Sprintf("at your %s in %s", request.Call, request.At[0])
	}
	return "where you injected or removed a fault"
}

// rejection names the step at which a trial run failed.
func (r *copyRequest) rejection(report *scenario.Report, stepAt map[int]step) string {
	i := slices.IndexFunc(report.Steps, func(s scenario.Step) bool { return !s.OK })
	if i < 0 || report.Steps[i].Got == "" {
		return "The simulator cannot run these actions: " + report.Reason + "."
	}
	failed := report.Steps[i]
	const format = "In the simulator, the step `%s` fails %s. It got: %s. " +
		"The session depends on timing, or on a change that the map did not make."
	return fmt.Sprintf(format, failed.Text, r.position(stepAt[failed.Line].click), strings.TrimSuffix(failed.Got, "."))
}

// scenario returns the steps as a scenario for a cluster like o, and the step of each of its lines.
func (r *replay) scenario(o *observation) (text string, stepAt map[int]step) {
	var regions []string
	nodes := 1
	for _, region := range o.Regions {
		regions = append(regions, region.Name)
		nodes = max(nodes, region.Nodes)
	}
	lines := []string{"title   Recorded in the console", "regions " + strings.Join(regions, " ")}
	if r.usesNodes {
		lines = append(lines, fmt.Sprint("nodes   ", nodes))
	}
	lines = append(lines, "")

	stepAt = map[int]step{}
	for _, s := range r.steps {
		stepAt[len(lines)+1] = s
		lines = append(lines, s.lines...)
	}
	return strings.Join(lines, "\n") + "\n", stepAt
}

// commands returns the steps for bash. Without a server, they start one.
func (r *replay) commands(server string) string {
	var b strings.Builder
	if server == "" {
		b.WriteString("meridian up --detach &&\n")
	}
	fmt.Fprintf(&b, shellPrelude, shellquote.Join(cmp.Or(server, defaultServer)))
	for _, s := range r.steps {
		b.WriteString(s.command + "\n")
	}
	b.WriteString(")\n")
	return b.String()
}

// A pace varies the timing of a trial run. The zero value is the editor's.
type pace struct {
	pause     time.Duration // before each request, and before each fault begins
	lossDelay time.Duration // if set, a link that would lose some messages delays all of them instead
}

// simulate runs a scenario in a new simulation, as the editor does.
func simulate(ctx context.Context, s *scenario.Scenario, p pace) (scenario.Report, error) {
	backend, err := virtual.New(virtual.Options{Seed: 1, Regions: s.Regions, Nodes: s.Nodes})
	if err != nil {
		return scenario.Report{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, draftTimeout)
	defer cancel()
	report := scenario.Run(yieldingContext{ctx}, s, pacedBackend{backend, p}, io.Discard, scenario.Options{})
	return report, errors.Join(ctx.Err(), backend.Close())
}

// pacedBackend is a simulation with a pace.
type pacedBackend struct {
	*virtual.Backend
	pace
}

// wait ends early if ctx is done, which the caller's next call reports.
func (b pacedBackend) wait(ctx context.Context) {
	for end := b.Now() + b.pause; b.Now() < end; {
		if b.RunInterval(ctx) != nil {
			return
		}
	}
}

func (b pacedBackend) Call(ctx context.Context, c world.Call) (world.Response, error) {
	if c.Agent != world.ProbeAgent {
		b.wait(ctx)
	}
	return b.Backend.Call(ctx, c)
}

func (b pacedBackend) Fault(ctx context.Context, f world.Fault) error {
	b.wait(ctx)
	if f.Kind == world.Drop && f.P < 1 && b.lossDelay > 0 {
		f.Kind = world.Delay
		f.Latency = b.lossDelay
		f.P = 0
	}
	return b.Backend.Fault(ctx, f)
}

func (b pacedBackend) Act(ctx context.Context, act world.Act, targets ...string) error {
	b.wait(ctx)
	return b.Backend.Act(ctx, act, targets...)
}
