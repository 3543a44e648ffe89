package page

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/region/api/sigv4"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// A replay is the list of steps that repeats a session on new keys. Before each click, it injects and ends the faults
// that were observed then, and waits for each observed state that it has not waited for yet. It never makes up a
// request to get there: a change that the map did not make becomes a wait that fails.
type replay struct {
	steps []step
	click int // index of the click that the next steps lead to, or the number of clicks

	ids         []string          // of the session's keys, in order of first use
	links       []fault.Rule      // the network faults that the steps have left
	down        map[string]string // for each node that they have left down, "kill" or "pause"
	states      map[member]string // the state and role that they have waited for since the last request there
	unconverged map[string]bool   // the keys with a request since the last wait for their replication
	electing    map[string]bool   // the Regions whose nodes were hit since they last answered
	usesNodes   bool              // some step names a node
}

type member struct{ key, region string }

// newReplay returns the steps for a session. Every click must have its observation. end is the current state.
func newReplay(clicks []click, end *observation) *replay {
	r := &replay{
		down:        map[string]string{},
		states:      map[member]string{},
		unconverged: map[string]bool{},
		electing:    map[string]bool{},
	}
	var observations []*observation
	for _, c := range clicks {
		observations = append(observations, c.Before)
	}
	observations = append(observations, end)

	// The copy may run on this very cluster, which still has the session's last faults.
	r.links = slices.Clone(end.Faults)
	r.down = downNodes(end)
	r.endFaults(&observation{Regions: withoutDownNodes(end.Regions)})
	r.awaitElections(end, func(observedRegion) bool { return true })

	for i, c := range clicks {
		if c.Key == "" || slices.Contains(r.ids, c.Key) {
			continue
		}
		r.ids = append(r.ids, c.Key)
		if c.Request.Call != "CreateKey" {
			r.click = i
			r.recreate(c.Key, observations[i:])
		}
	}
	for i, o := range observations {
		r.click = i
		r.reach(o)
		if i < len(clicks) && clicks[i].Request != nil {
			r.send(clicks[i])
		}
	}
	return r
}

func withoutDownNodes(regions []observedRegion) (up []observedRegion) {
	for _, r := range regions {
		up = append(up, observedRegion{Name: r.Name, Nodes: r.Nodes})
	}
	return up
}

func (r *replay) add(s step) {
	s.click = r.click
	r.steps = append(r.steps, s)
}

// variable returns the name of a key in the copy, without its "$".
func (r *replay) variable(id string) string { return fmt.Sprint("k", slices.Index(r.ids, id)+1) }

// withKeyIDs replaces the variables in text with the IDs of the user's keys.
func (r *replay) withKeyIDs(text string) string {
	for _, id := range slices.Backward(r.ids) { // $k10 before $k1
		text = strings.ReplaceAll(text, "$"+r.variable(id), id)
	}
	return text
}

// canRecreate reports whether a key is of the kind that the copy's CreateKey makes.
func canRecreate(row *view.KeyRow) bool {
	account, _ := sigv4.DevelopmentAccountOf(endpoint.DevelopmentKey("").AccessKeyID)
	return row.Account == account && row.Spec == keyspec.SymmetricDefault && row.Origin == "AWS_KMS"
}

// recreate adds the steps that create a key which existed before the session. Each Region gets what it had when it was
// first observed, which is before any request of the session to it.
func (r *replay) recreate(id string, observations []*observation) {
	row := observations[0].key(id)
	if row == nil {
		return // the scenario then fails to parse, at the request that names the key
	}
	name := r.variable(id)
	key := field{"KeyId", "$" + name}
	var fields []field
	if strings.HasPrefix(id, "mrk-") {
		fields = append(fields, field{"MultiRegion", "true"})
	}
	r.add(requestStep(row.Primary, "CreateKey", fields...).saving(name))

	var changes []step
	for _, region := range observations[0].Regions {
		first := slices.IndexFunc(observations, func(o *observation) bool {
			_, known := o.member(id, region.Name)
			return known
		})
		if first < 0 {
			continue
		}
		cell, _ := observations[first].member(id, region.Name)
		if cell == nil {
			continue
		}
		if region.Name != row.Primary {
			r.add(requestStep(row.Primary, "ReplicateKey", key, field{"ReplicaRegion", region.Name}))
			r.awaitState(member{id, region.Name}, keystate.Enabled, "REPLICA")
		}
		switch cell.State {
		case keystate.Disabled:
			changes = append(changes, requestStep(region.Name, "DisableKey", key))
		case keystate.PendingDeletion, keystate.PendingReplicaDeletion:
			changes = append(changes, requestStep(region.Name, "ScheduleKeyDeletion", key))
		}
	}
	for _, s := range changes {
		r.add(s)
	}
	r.add(convergedStep()) // before the first fault
}

// reach adds the steps that lead to an observed state. Faults end before the waits and begin after them, so that a
// fault blocks a wait only if it has lasted since the previous click.
func (r *replay) reach(o *observation) {
	serves := func(region observedRegion) bool { return region.Serves }
	r.endFaults(o)
	r.awaitElections(o, serves)
	r.awaitStates(o)
	r.awaitReplication(o)
	r.beginFaults(o)
	r.awaitElections(o, serves)
}

func downNodes(o *observation) map[string]string {
	down := map[string]string{}
	for _, region := range o.Regions {
		for _, node := range region.Stopped {
			down[node] = "kill"
		}
		for _, node := range region.Paused {
			down[node] = "pause"
		}
	}
	return down
}

func (r *replay) endFaults(o *observation) {
	for _, f := range slices.Clone(r.links) {
		stays := slices.ContainsFunc(o.Faults, func(rule fault.Rule) bool { return rule.ID() == f.ID() })
		if stays || !slices.Contains(r.links, f) {
			continue
		}
		r.addLinkStep(f, "heal", f.A, f.B)
		r.links = slices.DeleteFunc(r.links, func(rule fault.Rule) bool { // heal removes all faults with these ends
			return (rule.A == f.A && rule.B == f.B) || (rule.A == f.B && rule.B == f.A)
		})
	}

	wanted := downNodes(o)
	ended := func(node string) bool { return r.down[node] != "" && r.down[node] != wanted[node] }
	nodes := slices.DeleteFunc(slices.Sorted(maps.Keys(r.down)), func(node string) bool { return !ended(node) })
	r.addNodeStep(o, "start", nodes) // it also resumes
	maps.DeleteFunc(r.down, func(node, _ string) bool { return slices.Contains(nodes, node) })
}

func (r *replay) beginFaults(o *observation) {
	for _, f := range o.Faults {
		if slices.Contains(r.links, f) {
			continue
		}
		words := []string{string(f.Kind), f.A, f.B}
		if f.Latency > 0 {
			words = append(words, "--latency", f.Latency.String())
		}
		if f.Jitter > 0 {
			words = append(words, "--jitter", f.Jitter.String())
		}
		if f.P > 0 {
			words = append(words, "--probability", fmt.Sprint(f.P))
		}
		if f.OneWay {
			words = append(words, "--one-way")
		}
		r.addLinkStep(f, words...)
	}
	r.links = slices.Clone(o.Faults)

	wanted := downNodes(o)
	for _, verb := range []string{"kill", "pause"} {
		r.addNodeStep(o, verb, slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), func(node string) bool {
			return wanted[node] != verb || r.down[node] == verb
		}))
	}
	r.down = wanted
}

// addLinkStep adds a step that begins or ends the network fault rule.
func (r *replay) addLinkStep(rule fault.Rule, words ...string) {
	r.add(faultStep(words...))
	r.usesNodes = r.usesNodes || strings.Contains(rule.A+rule.B, "/")
	if region := layout.RegionOf(rule.A); region == layout.RegionOf(rule.B) {
		r.electing[region] = true
	}
}

// addNodeStep adds a step that acts on nodes, if there are any. It names a Region in place of all its nodes.
func (r *replay) addNodeStep(o *observation, verb string, nodes []string) {
	var targets []string
	for _, region := range o.Regions {
		own := slices.DeleteFunc(slices.Clone(nodes), func(n string) bool { return layout.RegionOf(n) != region.Name })
		if len(own) == 0 {
			continue
		}
		r.electing[region.Name] = true
		if len(own) == region.Nodes {
			targets = append(targets, region.Name)
			continue
		}
		targets = append(targets, own...)
		r.usesNodes = true
	}
	if len(targets) > 0 {
		r.add(faultStep(append([]string{verb}, targets...)...))
	}
}

func (r *replay) awaitElections(o *observation, serves func(observedRegion) bool) {
	for _, region := range o.Regions {
		if r.electing[region.Name] && serves(region) {
			r.add(respondsStep(region.Name))
			delete(r.electing, region.Name)
		}
	}
}

func (r *replay) awaitStates(o *observation) {
	for _, id := range r.ids {
		for _, region := range o.Regions {
			m := member{id, region.Name}
			cell, _ := o.member(id, region.Name)
			switch {
			case cell == nil || cell.Requested:
			case cell.State == keystate.Creating || cell.State == keystate.Updating: // a wait could miss it
				delete(r.states, m)
			default:
				r.awaitState(m, cell.State, cell.Role)
			}
		}
	}
}

func (r *replay) awaitState(m member, state, role string) {
	words := []string{state}
	if role == "PRIMARY" || role == "REPLICA" {
		words = append(words, role)
	}
	if want := strings.Join(words, " "); r.states[m] != want {
		r.states[m] = want
		r.add(stateStep(m.region, r.variable(m.key), words))
	}
}

// awaitReplication waits for the keys whose replication had finished.
func (r *replay) awaitReplication(o *observation) {
	if len(r.unconverged) == 0 || !o.allServe() {
		return
	}
	if len(r.links) == 0 && len(o.Pending) == 0 {
		r.add(convergedStep())
		clear(r.unconverged)
		return
	}
	for _, id := range r.ids {
		row := o.key(id)
		if row == nil || !r.unconverged[id] {
			continue
		}
		var replicas []string
		for _, region := range o.Regions {
			if cell, _ := o.member(id, region.Name); cell != nil && region.Name != row.Primary {
				replicas = append(replicas, region.Name)
			}
		}
		within := func(a, b string) bool {
			regions := append([]string{row.Primary}, replicas...)
			return slices.Contains(regions, layout.RegionOf(a)) && slices.Contains(regions, layout.RegionOf(b))
		}
		pending := slices.ContainsFunc(o.Pending, func(l [2]string) bool { return within(l[0], l[1]) })
		// What gets past a partition of some nodes depends on which of them lead.
		partitioned := slices.ContainsFunc(r.links, func(rule fault.Rule) bool {
			return rule.Kind == fault.Partition && within(rule.A, rule.B)
		})
		if len(replicas) > 0 && !pending && !partitioned {
			r.add(caughtUpStep(r.variable(id), row.Primary, replicas))
			delete(r.unconverged, id)
		}
	}
}

// send adds the request of a click.
func (r *replay) send(c click) {
	var input map[string]any
	_ = json.Unmarshal(c.Request.Input, &input) // a request without its fields fails in the simulator
	var fields []field
	for _, name := range slices.Sorted(maps.Keys(input)) {
		value := fmt.Sprint(input[name])
		if value == c.Key {
			value = "$" + r.variable(c.Key)
		}
		fields = append(fields, field{name, value})
	}
	region := c.Request.At[0]
	s := requestStep(region, c.Request.Call, fields...)
	switch {
	case c.Failed && (c.Code == "" || c.Code == world.Unavailable): // if it took effect, a later wait fails
		r.add(s.leftOut())
		return
	case c.Failed:
		r.add(s.failingWith(c.Code))
		return
	case c.Request.Call == "CreateKey":
		r.add(s.saving(r.variable(c.Key)))
		return
	}
	r.add(s)
	r.unconverged[c.Key] = true
	delete(r.states, member{c.Key, region})
}
