// Package waitcause determines from a cluster's status why a command still waits, and which command ends the wait.
//
// It advises only the commands that undo a fault: start, resume, heal and sync resume. Any other repair can lose data
// or conflict with the waiting command, so it refers to `meridian status`, which explains the choice.
package waitcause

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/faults/noderole"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/layout"
)

// Goal is the condition that a command waits for.
type Goal int

// The goals of commands.
const (
	Query          Goal = iota // the requests in flight return
	Response                   // the running nodes respond
	Leader                     // each Region has a leader that can write
	Startup                    // as Leader, for a command that itself lists what is not ready
	Started                    // the nodes that the command starts are ready
	Joined                     // as Leader, and the node that the command creates is ready
	AllReady                   // as Leader, and every node is ready
	Delivered                  // as Leader, and the pending updates have arrived, unless a lag profile delays them
	KeyConverged               // as Leader, and all pending updates have arrived
	LinksConverged             // as KeyConverged, and even the idle links are up
)

// Wait describes what a command waits for.
type Wait struct {
	Goal    Goal
	Places  []string // Regions and nodes, as on a command line; empty means all
	Except  string   // a Region that the command does not wait for
	Injects bool     // the command injects faults of its own

	// pausedMidway lists the nodes that were paused while the command ran. Commands avoid a node that is already
	// paused, but one of these may hold a request.
	pausedMidway []string

	partial bool // the status was cut short
}

// Reason is one obstacle to a goal.
type Reason struct {
	Text string
	Fix  string // the subcommand that removes it, or "" if none is known to be safe
}

// Cause lists the reasons for a wait. Its text has no counts or durations, so it changes only when the reasons do.
type Cause []Reason

// HasFix reports whether a command removes any of the reasons.
func (c Cause) HasFix() bool {
	return slices.ContainsFunc(c, func(r Reason) bool { return r.Fix != "" })
}

// Commands returns the commands to run next, in backquotes.
func (c Cause) Commands() (commands []string) {
	for _, r := range c {
		command := "`meridian status`"
		if r.Fix != "" {
			command = "`meridian " + r.Fix + "`"
		}
		if !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	return commands
}

// String returns the reasons and the commands as one line, or "" if there is no reason.
func (c Cause) String() string {
	if len(c) == 0 {
		return ""
	}
	var texts []string
	for _, r := range c {
		texts = append(texts, r.Text)
	}
	return strings.Join(texts, "; ") + ". Next: " + strings.Join(c.Commands(), " and ")
}

// Cause returns the reasons that s shows for the wait. It is empty if the command is merely busy.
func (w Wait) Cause(s *view.Status) Cause {
	f := findings{wait: w, status: s, advice: s.Advice()}
	var regions []view.RegionStatus
	for _, r := range s.Regions {
		if w.concernsRegion(r.Region) {
			regions = append(regions, r)
			f.checkRegion(r)
		}
	}
	if w.needsReplication() {
		f.checkLinks(regions)
	}

	cause := f.cause()
	if w.Goal == Startup && !cause.HasFix() {
		return nil
	}
	return cause
}

// PartialCause is like Cause for a status that a timeout or an error cut short. Such a status may show healthy nodes as
// unresponsive, but its faults and process states come from files. So only the reasons that have a fix count.
func (w Wait) PartialCause(s *view.Status) Cause {
	w.partial = true
	cause := slices.DeleteFunc(w.Cause(s), func(r Reason) bool { return r.Fix == "" })
	if len(cause) == 0 && w.Goal != Startup {
		return Cause{{Text: "the cluster does not report its status in time"}}
	}
	return cause
}

func (w Wait) needsReplication() bool {
	return w.Goal == Delivered || w.Goal == KeyConverged || w.Goal == LinksConverged
}

func (w Wait) concernsRegion(region string) bool {
	named := slices.ContainsFunc(w.Places, func(place string) bool { return layout.RegionOf(place) == region })
	return region != w.Except && (named || len(w.Places) == 0)
}

// needsNode reports whether the wait lasts until n is ready.
func (w Wait) needsNode(n view.NodeStatus) bool {
	// A wait for replication moves on to the next leader.
	if n.State == view.Paused && slices.Contains(w.pausedMidway, n.Name) && !w.needsReplication() {
		return true
	}
	if w.Goal != Started && w.Goal != Joined {
		return w.Goal == AllReady
	}
	region := layout.RegionOf(n.Name)
	named := len(w.Places) == 0 || slices.Contains(w.Places, n.Name) || slices.Contains(w.Places, region)
	isRole := func(place string) bool { return layout.RegionOf(place) == region && noderole.Of(place) != "" }
	mayHaveHadRole := n.State == view.Running && slices.ContainsFunc(w.Places, isRole)
	return !isDown(n) && (named || mayHaveHadRole) // if it is down, the command has yet to start it
}

func isDown(n view.NodeStatus) bool { return n.State == view.Stopped || n.State == view.Failed }

// findings collects the obstacles to a wait.
type findings struct {
	wait   Wait
	status *view.Status
	advice []view.Advice

	// Each of these suffices to explain the wait.
	stopped    []string // nodes or Regions
	paused     []string // nodes or Regions
	syncPaused []string // Regions
	blocking   linkfault.Faults
	unfixable  Cause

	lagging  bool             // the lag profile delays an update
	suspects linkfault.Faults // they may prolong the wait
	symptoms Cause            // what has not happened yet
}

// cause returns the most conclusive findings, so that a harmless fault is not blamed beside a real obstacle.
func (f *findings) cause() (c Cause) {
	if len(f.blocking) > 0 { // first, because a node that starts behind a fault does not become ready
		c = append(c, injected(f.blocking))
	}
	if len(f.stopped) > 0 {
		c = append(c, Reason{sentence(f.stopped, "stopped"), "start " + strings.Join(f.stopped, " ")})
	}
	if len(f.paused) > 0 {
		c = append(c, Reason{sentence(f.paused, "paused"), "resume " + strings.Join(f.paused, " ")})
	}
	if len(f.syncPaused) > 0 {
		c = append(c, Reason{"replication is paused in " + strings.Join(f.syncPaused, ", "), "sync resume"})
	}
	c = append(c, f.unfixable...)
	if len(c) > 0 {
		return c
	}

	if len(f.suspects) > 0 {
		c = append(c, injected(f.suspects))
	}
	if f.lagging {
		c = append(c, Reason{Text: "the lag profile delays replication"})
	}
	if len(c) > 0 {
		return c
	}
	return f.symptoms
}

func injected(faults linkfault.Faults) Reason {
	var texts []string
	for _, rule := range faults {
		texts = append(texts, rule.String())
	}
	slices.Sort(texts)
	return Reason{sentence(slices.Compact(texts), "injected"), "heal"}
}

// sentence returns "a is STATE" or "a, b are STATE".
func sentence(subjects []string, state string) string {
	if len(subjects) == 1 {
		return subjects[0] + " is " + state
	}
	return strings.Join(subjects, ", ") + " are " + state
}
