package controlapi

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Values of Fault.Kind, besides the kinds of network fault.
const (
	KindRequest     = faultlog.Request
	KindStopped     = faultlog.Stopped
	KindPaused      = faultlog.Paused
	KindSyncPaused  = faultlog.SyncPaused
	KindLag         = faultlog.Lag
	KindThrottle    = faultlog.Throttle
	KindConsistency = faultlog.Consistency
)

// Fault is one thing that was injected into the cluster. Its kind is partition, delay, drop or
// duplicate for a network fault between a and b; stopped, paused or sync-paused for the Region or
// node in a; request for a fault rule; or lag, throttle or consistency for a setting.
type Fault struct {
	fault.Rule
	// the fault rule, also of a Region that was stopped with one
	Request *rules.Rule `json:"rule,omitempty"`
	// DELETE /faults/{id} removes the fault
	ID string `json:"id"`
	// a one-line description
	Text string `json:"text"`
	// the Regions affected; absent if all are
	Regions []string `json:"regions,omitempty"`
	// for lag: the name of the profile
	Profile string `json:"profile,omitempty"`
	// for lag: the longest delays, such as "2s between Regions"
	Delays []string `json:"delays,omitempty"`
	// the server started with this setting, so heal keeps it even with all
	AtStart bool `json:"atStart,omitempty"`
	// the path of the DELETE request that removes the fault
	Remove string `json:"remove"`
	// the command that removes the fault
	Command string `json:"command"`
	// only from POST /faults with a list: the fault of each link. The other fields repeat the first
	Links []Fault `json:"links,omitempty"`

	remove func(request) error
}

// Faults lists everything that was injected into the cluster.
type Faults struct {
	Faults []Fault `json:"faults"`
}

// Heal selects what to heal. By default, that is all network faults, fault rules and Regions that
// were stopped with POST /regions/{region}/stop.
type Heal struct {
	// remove only the network faults between these two Regions, nodes or lists of them
	Between []string `json:"between,omitempty"`
	// also start and resume all nodes and replication, and restore the settings from startup
	All bool `json:"all,omitempty"`
}

// IsNetwork reports whether f is a network fault.
func (f *Fault) IsNetwork() bool { return f.B != "" }

func (s *Server) listFaults(r request, _ none) (Faults, error) {
	list := []Fault{}
	for _, find := range []func(request) ([]Fault, error){
		networkFaults, s.ruleFaults, s.nodeFaults, s.replicationFaults, s.throttleFaults, s.consistencyFaults,
	} {
		found, err := find(r)
		if err != nil {
			return Faults{}, err
		}
		for _, f := range found {
			list = append(list, f.withRemoval())
		}
	}
	return Faults{list}, nil
}

// listed converts the description of a fault to an entry of the list. remove removes the fault.
func listed(f faultlog.Fault, remove func(request) error) Fault {
	return Fault{Rule: f.Rule, Request: f.Request, ID: f.ID, Text: f.Text, Regions: f.Regions, remove: remove}
}

// withRemoval returns f with the fields that tell a client how to remove it.
func (f Fault) withRemoval() Fault {
	f.Remove = Prefix + "/faults/" + url.PathEscape(f.ID)
	f.Command = cmp.Or(f.Command, "meridian faults remove "+f.ID)
	return f
}

func (s *Server) removeFault(r request, _ none) (Fault, error) {
	list, err := s.listFaults(r, none{})
	if err != nil {
		return Fault{}, err
	}
	id := r.PathValue("id")
	for _, f := range list.Faults {
		if f.ID == id {
			return f, f.remove(r)
		}
	}
	return Fault{}, errorf(http.StatusNotFound, "there is no fault %.200q: `meridian faults` lists the active ones", id)
}

func getFaultHistory(r request, _ none) (faultlog.History, error) {
	var since time.Time
	if text := r.URL.Query().Get("since"); text != "" {
		if err := since.UnmarshalText([]byte(text)); err != nil {
			return faultlog.History{}, invalid("since must be a time such as 2030-01-02T15:04:05Z, not %.40q", text)
		}
	}
	history, err := r.cluster.FaultHistory(r.Context())
	return history.Since(since), err
}

func networkFaults(r request) (list []Fault, err error) {
	active, err := r.cluster.Client().Faults()
	for _, rule := range active {
		list = append(list, networkFault(rule))
	}
	return list, err
}

func networkFault(rule fault.Rule) Fault {
	remove := func(r request) error { return r.cluster.RemoveFault(r.Context(), rule.ID()) }
	return listed(faultlog.Network(rule), remove)
}

func (s *Server) ruleFaults(request) (list []Fault, _ error) {
	if s.gateway == nil {
		return nil, nil
	}
	outages := slices.Collect(maps.Values(s.outages.all()))
	for _, rule := range s.gateway.Rules().List() {
		if rule.Expired {
			continue
		}
		if slices.Contains(outages, rule.ID) {
			continue // listed with its stopped Region
		}
		f := listed(faultlog.Rule(rule), func(request) error {
			s.gateway.Rules().Remove(rule.ID)
			return nil
		})
		f.AtStart = rule.AtStart
		f.Text += " (" + view.Count(rule.Hits, "hit") + ")"
		f.Command = "meridian rule remove " + rule.ID
		list = append(list, f)
	}
	return list, nil
}

// nodeFaults lists the stopped and paused nodes, by Region if all of its nodes are in that state. Each
// entry includes the action that undoes it.
func (s *Server) nodeFaults(r request) (list []Fault, _ error) {
	if !isRunning(r.cluster) {
		return nil, nil
	}
	for _, region := range r.cluster.Client().Layout.Regions {
		if region.OnDemand && !region.Bootstrapped {
			continue // still starting
		}
		states := nodeStates(r, &region)
		outage := s.outageRule(region.Name) // the gateway's fault rule, if the Region was stopped as a whole
		if outage != nil || len(states[view.Stopped]) == len(region.Nodes) {
			states[view.Stopped] = []string{region.Name}
		}
		if len(states[view.Paused]) == len(region.Nodes) {
			states[view.Paused] = []string{region.Name}
		}
		for _, name := range states[view.Stopped] {
			f := nodeFault(KindStopped, name, "start", s.startNodes)
			f.Request = outage
			list = append(list, f)
		}
		for _, name := range states[view.Paused] {
			list = append(list, nodeFault(KindPaused, name, "resume", resumeNodes))
		}
	}
	return list, nil
}

// nodeFault describes a Region or node in the given state. verb and undo end that state.
func nodeFault(kind fault.Kind, name, verb string, undo func(request, []string) error) Fault {
	f := listed(faultlog.Node(kind, name, string(kind)), func(r request) error {
		nodes, err := r.cluster.Client().Resolve(r.Context(), name)
		if err != nil {
			return err
		}
		return undo(r, nodes)
	})
	f.Command = "meridian " + verb + " " + name
	return f
}

func (s *Server) replicationFaults(r request) (list []Fault, _ error) {
	settings, err := r.cluster.Client().ReplicationSettings()
	if err != nil {
		return nil, err
	}
	for _, found := range faultlog.Replication(settings) {
		var f Fault
		if found.Kind == KindLag {
			f = listed(found, s.removeLag)
			f.Profile, f.Delays = found.Profile, found.Delays
			f.AtStart = s.gateway != nil && reflect.DeepEqual(settings.Lag, s.startLag)
		} else {
			f = listed(found, func(r request) error { return r.cluster.PauseSync(r.Context(), found.A, false) })
			f.Command = "meridian sync resume " + found.A
		}
		list = append(list, f)
	}
	return list, nil
}

func (s *Server) removeLag(r request) error {
	_, err := s.setLag(r, Lag{Definition: new(lagprofile.Profile)})
	return err
}

func (s *Server) throttleFaults(r request) (list []Fault, _ error) {
	text, err := faultlog.ReadQuotas(r.cluster.Dir)
	if err != nil {
		return nil, err
	}
	quotas, err := faultlog.ParseQuotas(text)
	if err != nil {
		return nil, err
	}
	for _, found := range quotas.Faults() {
		f := listed(found, func(r request) error { return r.cluster.SetThrottle(r.Context(), nil) })
		f.AtStart = s.gateway != nil && slices.Equal(text, s.startThrottle)
		list = append(list, f)
	}
	return list, nil
}

func (s *Server) consistencyFaults(request) ([]Fault, error) {
	if s.gateway == nil {
		return nil, nil
	}
	now := s.gateway.EventualConsistency().Get()
	if now.Window == 0 {
		return nil, nil
	}
	remove := func(request) error { return s.gateway.EventualConsistency().Set(eventual.Settings{}) }
	f := listed(faultlog.StaleReads(now.Window), remove)
	f.AtStart = now == s.startConsistency
	return []Fault{f}, nil
}

// heal serves POST /heal. By default it removes all network faults, fault rules and Region outages.
// h.Between limits it to the network faults between two Regions or nodes. h.All also starts and resumes
// all nodes, and restores the settings and rules from startup. It continues after an error, to heal all
// it can.
func (s *Server) heal(r request, h Heal) (none, error) {
	if len(h.Between) > 0 {
		if len(h.Between) != 2 || h.All {
			return none{}, invalid("between must list two Regions or nodes, and cannot be used with all")
		}
		return none{}, s.healBetween(r, h.Between[0], h.Between[1])
	}
	// Heal the network first, because a node is not ready until it can reach its leader.
	const anywhere = ""
	err := r.cluster.Heal(r.Context(), anywhere, anywhere)
	if h.All {
		err = errors.Join(err, s.restoreSettings(r.Context(), r.cluster))
	}
	if s.gateway == nil {
		err = errors.Join(err, s.takeSavedRules(r.cluster, h.All))
	}
	err = errors.Join(err, s.healNodes(r, h.All)) // ends the Region outages
	switch {
	case s.gateway == nil: // no gateway is running
	case h.All:
		s.gateway.Rules().Reset() // back to the rules from startup
	default:
		s.gateway.Rules().Clear() // removes even those
	}
	return none{}, err
}

// healNodes starts the Regions that stopRegion stopped. With all, it starts every stopped node and
// resumes every paused one.
func (s *Server) healNodes(r request, all bool) error {
	list, err := s.nodeFaults(r)
	if err != nil {
		return err
	}
	outages := s.outages.all()
	var targets []string
	for _, f := range list {
		if all || (f.Kind == KindStopped && outages[f.A] != "") {
			targets = append(targets, f.A)
		}
	}
	nodes, err := resolveNodes(r, targets)
	if err != nil || len(nodes) == 0 {
		return err
	}
	return s.startNodes(r, nodes) // also resumes
}

// restoreSettings resumes replication, and restores the lag profile, request quotas and eventual
// consistency from startup. Only the gateway knows those values.
func (s *Server) restoreSettings(ctx context.Context, c *operate.Cluster) error {
	if s.gateway == nil {
		return c.PauseSync(ctx, "", false)
	}
	s.gateway.EventualConsistency().Reset()
	// Change both at once: after a reset, either may name a Region that no longer exists.
	err := c.UpdateReplicationSettings(ctx, func(settings *replication.Settings) {
		settings.Lag, settings.Paused = s.startLag, nil
	})
	return errors.Join(err, c.SetThrottle(ctx, s.startThrottle))
}

// Forget removes the outages and logged calls, and restores the rules and settings from startup. A
// reset calls it as an operation of the owner, while all nodes are stopped.
func (s *Server) Forget(ctx context.Context, c *operate.Cluster) error {
	s.streams.endAll(resetReason)
	s.outages.clear()
	s.gateway.Rules().Reset()
	s.gateway.Calls().Clear()
	s.gateway.UnlistedFailures().Clear()
	return s.restoreSettings(ctx, c)
}
