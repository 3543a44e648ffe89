// Package playground serves the web console's API from a virtual-time simulation and runs scenarios
// in it. It needs no server: cmd/playground runs it in the browser as WebAssembly.
//
//	p, err := playground.New(ctx)
//	go p.Run(ctx) // advances virtual time
//	status, body := p.Serve(ctx, "live?status=", nil)
//
// The key engine, replication protocol and scenarios are the same as in a real cluster. Package
// virtual documents which parts are simulated.
package playground

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/lesson"
	"github.com/meridian-kms/meridian/cluster/study/scenario/virtual"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
)

const (
	nodes           = 3                     // nodes per Region
	tick            = 50 * time.Millisecond // duration of one simulation step
	maxEvents       = 5000                  // events kept for the console's history
	maxSnapshots    = 3000                  // key state snapshots kept for time travel
	maxAuditRecords = 2000                  // audit records kept after trimming
)

// Playground is a simulated cluster that the web console can inspect, modify and run scenarios on.
type Playground struct {
	page   *page.Handler
	offers []lesson.Offer

	mu           sync.Mutex // guards the fields below
	sim          *virtual.Backend
	merger       *timeline.Merger
	events       *page.History
	snapshots    *page.Snapshots // history of keySnapshot values
	dirty        bool            // whether a record was logged since the last snapshot
	auditRecords []*audit.Record
}

// New returns a Playground with three Regions and a sample key that is being replicated to a second
// Region.
func New(ctx context.Context) (*Playground, error) {
	p := new(Playground)
	p.page = page.New(ctx, &p.mu, func() (page.Cluster, error) { return consoleCluster{p.sim, p}, nil })
	if err := p.reset(scenario.DefaultRegions()); err != nil {
		return nil, err
	}
	var err error
	if p.offers, err = lesson.Offers(p.sim); err != nil {
		return nil, err
	}
	return p, p.createSampleKey(ctx)
}

// reset replaces the simulation with an empty one and clears the console's history.
func (p *Playground) reset(regions []string) (err error) {
	if p.sim != nil {
		if err := p.sim.Close(); err != nil {
			return err
		}
	}
	p.page.Reset()
	p.merger = timeline.New(regions...)
	p.events = page.NewHistory(maxEvents)
	p.snapshots = page.NewSnapshots(maxSnapshots)
	p.auditRecords = nil
	options := virtual.Options{Regions: regions, Nodes: nodes, OnLogRecord: p.onLogRecord, OnAuditLines: p.onAuditLines}
	p.sim, err = virtual.New(options)
	return err
}

// createSampleKey creates a multi-Region key with an alias and a replica, so that the console does
// not start empty.
func (p *Playground) createSampleKey(ctx context.Context) error {
	primary, replica := p.sim.Regions()[0], p.sim.Regions()[1]
	input := json.RawMessage(`{"MultiRegion":true}`)
	resp, err := p.sim.Call(ctx, world.Call{Region: primary, Operation: "CreateKey", Input: input})
	if err != nil {
		return err
	}
	var created struct{ KeyMetadata struct{ KeyId string } }
	if err := json.Unmarshal(resp.Output, &created); err != nil {
		return err
	}
	for _, c := range []struct{ operation, format string }{
		{"CreateAlias", `{"AliasName":"alias/orders","TargetKeyId":%q}`},
		{"ReplicateKey", `{"ReplicaRegion":"` + replica + `","KeyId":%q}`},
	} {
		input := fmt.Appendf(nil, c.format, created.KeyMetadata.KeyId)
		resp, err := p.sim.Call(ctx, world.Call{Region: primary, Operation: c.operation, Input: input})
		if err != nil {
			return err
		}
		if resp.Code != "" {
			return fmt.Errorf("%s: %s: %s", c.operation, resp.Code, resp.Text)
		}
	}
	return nil
}

// onLogRecord adds the events of a newly applied log record to the timeline.
func (p *Playground) onLogRecord(region string, seq uint64, record *eventlog.Record) {
	p.dirty = true
	for _, e := range adminapi.EventsOf(region, seq, record) {
		p.merger.Push(e)
	}
}

// onAuditLines stores a request's audit records and adds any rejection to the console's history.
func (p *Playground) onAuditLines(lines []byte) {
	for line := range strings.Lines(string(lines)) {
		if r, err := audit.Parse(strings.TrimSuffix(line, "\n")); err == nil {
			p.auditRecords = append(p.auditRecords, r)
			p.events.AddRejected(r)
		}
	}
	if len(p.auditRecords) > 2*maxAuditRecords { // trim in batches to amortize the copy
		p.auditRecords = append([]*audit.Record{}, p.auditRecords[maxAuditRecords:]...)
	}
}

// Run advances the simulation in real time until ctx is canceled. While a scenario is running, the
// scenario advances the simulation instead.
func (p *Playground) Run(ctx context.Context) {
	for ticker := time.NewTicker(tick); ctx.Err() == nil; <-ticker.C {
		p.mu.Lock()
		if !p.page.Lessons.State().Playing {
			_ = p.step(ctx, p.sim) // fails only if ctx is canceled, which ends the loop
		}
		p.mu.Unlock()
	}
}

// step runs one simulation tick. It snapshots all key states after any change, and at least every
// two seconds.
func (p *Playground) step(ctx context.Context, be *virtual.Backend) error {
	err := be.RunInterval(ctx)
	if p.dirty || be.Now()%(2*time.Second) < tick {
		states, unreachable := be.AllKeyStates()
		p.snapshots.Add(be.RegionTime(), keySnapshot{states, unreachable})
		p.dirty = false
	}
	return err
}

// Serve handles one console API request and returns the HTTP status and JSON body. The path is
// relative to the console's URL and includes the query string.
func (p *Playground) Serve(ctx context.Context, path string, body []byte) (status int, response []byte) {
	name, query, _ := strings.Cut(path, "?")
	values, err := url.ParseQuery(query)
	var result any
	switch {
	case err != nil: // reported below, like any other error
	case name == "live": // the next update of the console's live view
		result = p.page.Next(ctx, values)
	case name == "play" && len(body) > 0: // user-supplied scenario; safe because it affects only this simulation
		var s *scenario.Scenario
		if s, err = scenario.Parse(values.Get("name"), string(body)); err == nil {
			err = p.page.Play(s)
		}
	default:
		result, err = p.page.Handle(ctx, name, values, bytes.NewReader(body))
	}
	status = http.StatusOK
	if err != nil {
		status, result = http.StatusConflict, page.ErrorBody(err)
	}
	response, err = json.Marshal(result)
	if err != nil {
		return http.StatusInternalServerError, []byte(`{"error":"failed to encode the response as JSON"}`)
	}
	return status, response
}

// InitialResponses waits until the sample key has replicated, then returns the responses that the
// console needs for its first render, keyed by request path.
func (p *Playground) InitialResponses(ctx context.Context) (map[string]json.RawMessage, error) {
	for {
		_, live := p.Serve(ctx, "live?", nil)
		var parts map[string]page.Update
		if err := json.Unmarshal(live, &parts); err != nil {
			return nil, err
		}
		keys := string(parts["keys"].Value)
		replicated := strings.Contains(keys, `"REPLICA"`) && !strings.Contains(keys, `"differs":true`)
		if len(parts) == 5 && replicated {
			_, lessons := p.Serve(ctx, "lessons", nil)
			return map[string]json.RawMessage{"live?": live, "lessons": lessons}, nil
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
	}
}
