package controlapi

import (
	"context"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/lifecycle"
	"github.com/meridian-kms/meridian/region/layout"
)

// Nodes names nodes. A request may also name a Region for all of its nodes, or a role: us-east-1/leader,
// us-east-1/follower or us-east-1/majority. Start and resume reject a role.
type Nodes struct {
	Nodes []string `json:"nodes"`
}

// Regions lists the Regions that the cluster has started.
type Regions struct {
	Regions  []Region `json:"regions"`
	OnDemand bool     `json:"onDemand"` // any other AWS Region starts when a request names it
}

// Region is one Region of the cluster.
type Region struct {
	Name    string   `json:"name"`
	Nodes   []string `json:"nodes"`
	Stopped bool     `json:"stopped"` // all of its nodes were stopped
}

func (s *Server) listRegions(r request, _ none) (Regions, error) {
	list := Regions{OnDemand: s.onDemand != nil}
	for _, region := range r.cluster.Client().Layout.Regions {
		if region.OnDemand && !region.Bootstrapped {
			continue // still starting
		}
		stopped := len(nodeStates(r, &region)[view.Stopped]) == len(region.Nodes)
		list.Regions = append(list.Regions, Region{Name: region.Name, Nodes: region.Names(), Stopped: stopped})
	}
	return list, nil
}

// isRunning reports whether any process of the cluster exists. If none does, its nodes are stopped
// because it is down, which is not a fault.
func isRunning(c *operate.Cluster) bool { return process.CountAlive(c.Dir) > 0 }

// nodeStates returns a Region's nodes that are in the states view.Stopped and view.Paused. A node
// that crashed, or a remote one that does not respond, is in neither: nobody injected that.
func nodeStates(r request, region *layout.Region) map[string][]string {
	states := map[string][]string{}
	for _, n := range region.Nodes {
		role := process.Node(r.cluster.Dir, n.Name)
		p, found := role.Find()
		if n.Remote {
			status, err := r.cluster.Client().NodeStatus(r.Context(), n.Name)
			p.Paused = err == nil && status.Paused
		}
		code, exited := role.ExitCode()
		crashed := role.Ended() && (!exited || code != 0)
		switch {
		case p.Paused:
			states[view.Paused] = append(states[view.Paused], n.Name)
		case !found && !n.Remote && !crashed:
			states[view.Stopped] = append(states[view.Stopped], n.Name)
		}
	}
	return states
}

// resolveNodes expands Regions and roles to distinct node names.
func resolveNodes(r request, targets []string) (names []string, err error) {
	r.cluster.Client().AwaitElections(r.Context(), targets...)
	for _, target := range targets {
		nodes, err := r.cluster.Client().Resolve(r.Context(), target)
		if err != nil {
			return nil, err
		}
		names = append(names, slices.DeleteFunc(nodes, func(n string) bool { return slices.Contains(names, n) })...)
	}
	return names, nil
}

// checkRepairsNoRole rejects a role as the target of start or resume, and names the nodes that need the command.
func checkRepairsNoRole(r request, command string, targets []string) error {
	if command != "start" && command != "resume" {
		return nil
	}
	for _, target := range targets {
		region, ok := r.cluster.Client().Layout.Region(layout.RegionOf(target))
		if !ok || noderole.Of(target) == "" {
			continue
		}
		states := nodeStates(r, region)
		down := states[view.Paused]
		if command == "start" {
			down = append(states[view.Stopped], down...)
		}
		step := "write " + region.Name + " for all of its nodes"
		if len(down) > 0 {
			step = "name the nodes that are down (" + strings.Join(down, " ") + "), or " + step
		}
		return invalid("%s cannot take %s, because a role moves on when its node is down: %s", command, target, step)
	}
	return nil
}

// onNodes returns a handler that applies do to the nodes in the request, and returns their names.
func (s *Server) onNodes(
	command string, mode lifecycle.Mode, do func(request, []string) error,
) func(request, Nodes) (Nodes, error) {
	return owned(s, mode, func(r request, in Nodes) (Nodes, error) {
		if len(in.Nodes) == 0 {
			return in, invalid("nodes must list at least one node or Region, such as us-east-1/1 or us-east-1")
		}
		if err := checkRepairsNoRole(r, command, in.Nodes); err != nil {
			return in, err
		}
		if err := noderole.CheckCommand(command, in.Nodes...); err != nil {
			return in, invalid("%v", err)
		}
		r, err := s.withRegions(r, in.Nodes...)
		if err != nil {
			return in, err
		}
		names, err := resolveNodes(r, in.Nodes)
		if err != nil {
			return in, err
		}
		return Nodes{names}, do(r, names)
	})
}

func killNodes(r request, names []string) error   { return r.cluster.Kill(r.Context(), names...) }
func stopNodes(r request, names []string) error   { return r.cluster.Stop(r.Context(), names...) }
func pauseNodes(r request, names []string) error  { return r.cluster.Pause(r.Context(), names...) }
func resumeNodes(r request, names []string) error { return r.cluster.Resume(r.Context(), names...) }

// startNodes starts or resumes nodes, and then lets client requests through to their Regions again.
func (s *Server) startNodes(r request, names []string) error {
	r.cluster.NoteUpgrade(r.Context())
	if err := r.cluster.Start(r.Context(), names...); err != nil {
		return err
	}
	for _, name := range names {
		s.setOutage(layout.RegionOf(name), nil)
	}
	return nil
}

// restartNodes stops and starts nodes, one at a time.
func (s *Server) restartNodes(r request, names []string) error {
	r.cluster.NoteUpgrade(r.Context())
	for _, name := range names {
		if err := r.cluster.Restart(r.Context(), name); err != nil {
			return err
		}
		s.setOutage(layout.RegionOf(name), nil)
	}
	return nil
}

// regionInPath starts the Region in the request's path on demand, and returns it.
func (s *Server) regionInPath(r request) (request, *layout.Region, error) {
	r, err := s.withRegions(r, r.PathValue("region"))
	if err != nil {
		return r, nil, err
	}
	region, err := r.cluster.Client().Region(r.PathValue("region"))
	return r, region, err
}

// stopRegion kills a Region's nodes. It also adds a fault rule that decides what clients see during
// the outage, because the gateway would otherwise hold each request while it waits for a ready
// node.
func (s *Server) stopRegion(r request, o Outage) (none, error) {
	r, region, err := s.regionInPath(r)
	if err != nil {
		return none{}, err
	}
	next := &outage{dir: s.dir, nodes: region.LocalNodes()}
	rule := rules.Rule{Effect: rules.Outage, Region: region.Name, Mode: o.Mode}
	rule, err = s.gateway.Rules().AddWhile(rule, next.lasts)
	if err != nil {
		return none{}, invalid("%v", err)
	}
	next.ruleID = rule.ID
	s.setOutage(region.Name, next) // a second stop changes the mode
	defer next.killed.Store(true)
	return none{}, r.cluster.Kill(context.WithoutCancel(r.Context()), region.Names()...)
}

func (s *Server) startRegion(r request, _ none) (none, error) {
	r, region, err := s.regionInPath(r)
	if err != nil {
		return none{}, err
	}
	return none{}, s.startNodes(r, region.Names())
}
