package controlapi

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
)

// outage is a Region that stopRegion stopped, with the fault rule that decides what its clients see.
type outage struct {
	dir    layout.Dir
	nodes  []string // on this machine
	ruleID string
	killed atomic.Bool
	ended  atomic.Bool
}

// lasts reports whether the Region is still stopped. Other processes can start its nodes without
// telling the gateway, so the rule checks this each time that it would fail a request.
func (o *outage) lasts() bool {
	isAlive := func(node string) bool { return process.Node(o.dir, node).Alive() }
	if o.killed.Load() && slices.ContainsFunc(o.nodes, isAlive) {
		o.ended.Store(true)
	}
	return !o.ended.Load()
}

// resumeOutage continues the outage that a previous gateway has saved with its rule. See [gateway.Config].
func (s *Server) resumeOutage(rule rules.Rule) (lasts func() bool) {
	o := &outage{dir: s.dir, ruleID: rule.ID}
	o.killed.Store(true)
	exists := false
	if file, err := layout.ReadCluster(s.dir); err == nil {
		if region, ok := file.Region(rule.Region); ok {
			o.nodes = region.LocalNodes()
			exists = true
		}
	}
	o.ended.Store(!exists)
	s.outages.swap(rule.Region, o)
	return o.lasts
}

// takeSavedRules removes the rules with which the next gateway would continue, while none is running. It adopts their
// outages, for heal to end. With reset, the next gateway gets the rules at start.
func (s *Server) takeSavedRules(c *operate.Cluster, reset bool) error {
	saved, err := gateway.ReadSavedRules(s.dir)
	if saved == nil || err != nil {
		return c.ForgetRules() // a gateway cannot read a damaged file either
	}
	for _, rule := range saved.Rules {
		if rule.Conditional {
			s.resumeOutage(rule.Rule)
		}
	}
	if reset {
		return c.ForgetRules()
	}
	return gateway.WriteSavedRules(s.dir, rules.Saved{LastID: saved.LastID})
}

// setOutage replaces a Region's outage, and removes the rule of the previous one. next may be nil.
func (s *Server) setOutage(region string, next *outage) {
	if previous := s.outages.swap(region, next); previous != nil && s.gateway != nil {
		s.gateway.Rules().Remove(previous.ruleID)
	}
}

// outageRule returns the rule of a Region's outage, or nil if there is none.
func (s *Server) outageRule(region string) *rules.Rule {
	id := s.outages.all()[region]
	if id == "" || s.gateway == nil {
		return nil
	}
	rule, ok := s.gateway.Rules().Get(id)
	if !ok {
		return nil
	}
	return &rule
}

// outageTable holds the outages by Region. It has its own lock, so that listing the faults does not
// wait for a node to start.
type outageTable struct {
	mu       sync.Mutex
	byRegion map[string]*outage
}

// all returns the rule ID of each outage that lasts, by Region.
func (t *outageTable) all() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	ids := map[string]string{}
	for region, o := range t.byRegion {
		if o.lasts() {
			ids[region] = o.ruleID
		}
	}
	return ids
}

func (t *outageTable) swap(region string, next *outage) (previous *outage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous = t.byRegion[region]
	delete(t.byRegion, region)
	if next != nil {
		if t.byRegion == nil {
			t.byRegion = map[string]*outage{}
		}
		t.byRegion[region] = next
	}
	return previous
}

func (t *outageTable) clear() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.byRegion)
}
