package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/fault"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/sessions"
)

// States of a node's process.
const (
	Running = "running"
	Paused  = "paused"
	Stopped = "stopped" // stopped by a command, or never started
	Failed  = "failed"  // it ended by itself
	Silent  = "silent"  // it is on another machine, and does not answer
)

// ReadReplica is the role of a node that follows and never votes. Any other without a vote is on its way to one.
const ReadReplica = "read-replica"

// Sealed is the role of a node that cannot open its key ring.
const Sealed = "sealed"

// Status is what is known about a cluster.
type Status struct {
	ClusterID          string               `json:"clusterId"`
	ClockOffsetSeconds int64                `json:"clockOffsetSeconds"`
	Endpoint           string               `json:"endpoint"` // of the front door
	FrontPID           int                  `json:"frontPid,omitempty"`
	SupervisorPID      int                  `json:"supervisorPid"` // 0: none lives
	Regions            []RegionStatus       `json:"regions"`
	Faults             []fault.Rule         `json:"faults"`
	LagProfile         string               `json:"lagProfile"`            // that is in force; empty: none
	SyncPaused         []string             `json:"syncPaused,omitempty"`  // Regions that neither send to others nor hear them
	Waiting            Lags                 `json:"waiting"`               // what Regions have not sent to others yet
	DevelopmentKeys    sessions.Development `json:"developmentKeys"`       // whether the access key test works
	BackupsLate        bool                 `json:"backupsLate,omitempty"` // those that are made by themselves
	DiskFull           bool                 `json:"diskFull,omitempty"`    // the disk that holds the cluster's directory
	Diagnosis          []Advice             `json:"diagnosis,omitempty"`   // what Advice says
	Program            string               `json:"-"`                     // how to call this program; empty: meridian
}

// RegionStatus is what is known about a Region.
type RegionStatus struct {
	Region   string `json:"region"`
	Life     uint64 `json:"life"`
	Endpoint string `json:"endpoint"`
	Leader   string `json:"leader"` // empty: none is known
	Term     uint64 `json:"term"`
	// FeatureLevel says which events the Region's log may hold. It rises when all members of the log know more.
	FeatureLevel uint32       `json:"featureLevel"`
	Nodes        []NodeStatus `json:"nodes"`
	// Awaited are nodes that the Region is to have, and whose machines have not joined yet.
	Awaited []layout.Awaited `json:"awaited,omitempty"`
	// Backup is the newest one that was made from here; nil: none is known.
	Backup *layout.Backup `json:"backup,omitempty"`
	// Undestroyed is deleted key material that some nodes could still open with old files: usually nodes that were away.
	Undestroyed *control.Undestroyed `json:"undestroyed,omitempty"`
}

// NodeStatus is what is known about a node.
type NodeStatus struct {
	Name  string `json:"name"`
	ID    string `json:"id"`
	PID   int    `json:"pid,omitempty"`
	Host  string `json:"host,omitempty"` // of the node's machine; empty: this one
	State string `json:"state"`
	Role  string `json:"role,omitempty"`
	// ReadReplica says that the node never has a vote.
	ReadReplica bool   `json:"readReplica,omitempty"`
	Ready       bool   `json:"ready"`
	Version     string `json:"version,omitempty"` // of its program
	// KnownLevel is the newest feature level that its program knows.
	KnownLevel uint32 `json:"knownLevel,omitempty"`
	Seq        uint64 `json:"seq"`
	Digest     string `json:"digest,omitempty"`
	Endpoint   string `json:"endpoint"`
	// Unregistered means that an interrupted recover-region left the node's files. The node cannot
	// start with them, but the next recover-region continues from them.
	Unregistered bool `json:"unregistered,omitempty"`
	// Lost says that the node's files are lost or damaged, so that it cannot start with them.
	Lost     bool   `json:"lost,omitempty"`
	Sealed   string `json:"sealed,omitempty"` // why the node cannot open its key ring; empty: it can
	ExitCode *int   `json:"exitCode,omitempty"`
	// ExitReason says why the node stopped by itself: "storage" or "diverged" if it cannot trust its own data, "outdated" if its
	// program is too old for its Region, "lost" if its files are lost or damaged.
	ExitReason string `json:"exitReason,omitempty"`
	Replace    bool   `json:"replace,omitempty"` // it would fail again: it has to be made anew
	// Identity is the digest of the identity file that the node uses; IdentityError says why a newer one is not in force.
	Identity      string `json:"identity,omitempty"`
	IdentityError string `json:"identityError,omitempty"`
}

// process says where the node runs.
func (n *NodeStatus) process() string {
	if n.Host != "" {
		return "on " + n.Host
	}
	return orDash(n.PID)
}

// Text is what `status` prints.
func (s *Status) Text() string {
	var b strings.Builder
	door := "down"
	if s.FrontPID != 0 {
		door = fmt.Sprintf("process %d", s.FrontPID)
	}
	fmt.Fprintf(&b, "cluster     %s\nfront door  %s (%s)\n", s.ClusterID, s.Endpoint, door)
	b.WriteString(Table(func(row func(string, ...any)) {
		row("NODE\tSTATE\tROLE\tREADY\tSEQ\tPROCESS\tENDPOINT")
		for _, r := range s.Regions {
			var group []string
			if r.Leader != "" {
				group = append(group, fmt.Sprintf("term %d", r.Term))
			}
			if r.Life > 1 {
				group = append(group, fmt.Sprintf("life %d", r.Life))
			}
			row("%s\t%s\t%s\t\t\t\t%s", r.Region, r.state(), strings.Join(group, ", "), bare(r.Endpoint))
			for _, n := range r.Nodes {
				ready := map[bool]string{true: "yes", false: "no"}[n.Ready]
				row("  %s\t%s\t%s\t%s\t%s\t%s\t%s", n.Name, n.state(), orDash(n.Role), ready, orDash(n.Seq), n.process(), bare(n.Endpoint))
			}
		}
	}))
	list := func(what string, lines []string) {
		for _, line := range lines {
			escape.Fprintf(&b, "%s: %s\n", what, line)
		}
	}
	list("feature level", s.levels())
	for _, r := range s.Faults {
		list("fault", []string{r.String()})
	}
	if s.LagProfile != "" {
		list("lag profile", []string{s.LagProfile})
	}
	list("synchronisation paused", s.SyncPaused)
	for _, l := range s.Waiting {
		list("waiting", []string{l.From + " has news for " + l.To + ": " + waits(&l)})
	}
	if s.ClockOffsetSeconds > 0 {
		list("time", []string{"moved " + Span(s.ClockOffsetSeconds) + " ahead"})
	}
	list("sealed", s.sealed())
	list("deletion", s.undestroyed())
	list("identity", s.identities())
	list("access key "+DevAccessKey, s.developmentKeys())
	advice := s.Advice()
	for _, a := range advice {
		if a.Cost == "" && a.Next != "" {
			continue // the table shows it
		}
		list("wrong", []string{a.About + ": " + a.Says})
		if a.Cost != "" {
			list("  going on costs", []string{a.Cost})
		}
		if a.Else != "" {
			list("  if that never happens", []string{s.program() + " " + a.Else})
			if a.ElseCost != "" {
				list("  that costs", []string{a.ElseCost})
			}
		}
	}
	next := s.commands(advice)
	if len(advice) == 0 {
		next = append(next, `eval "$(`+s.program()+` env)"`)
	}
	list("next", next)
	return b.String()
}

// bare is the address of an endpoint: the whole of it would make lines wider than a terminal.
func bare(endpoint string) string { return strings.TrimPrefix(endpoint, "http://") }

func (s *Status) program() string { return cmp.Or(s.Program, "meridian") }

// Mending are the commands of the advice.
func (s *Status) Mending() []string { return s.commands(s.Advice()) }

func (s *Status) commands(advice []Advice) (commands []string) {
	for _, a := range advice {
		if a.Next != "" {
			commands = append(commands, s.program()+" "+a.Next)
		}
	}
	return commands
}

// Nodes names the nodes in one of some states. A Region stands for all of its nodes.
func (s *Status) Nodes(states ...string) (names []string) {
	for _, r := range s.Regions {
		var some []string
		for _, n := range r.Nodes {
			if slices.Contains(states, n.State) {
				some = append(some, n.Name)
			}
		}
		if len(some) == len(r.Nodes) {
			some = []string{r.Region}
		}
		names = append(names, some...)
	}
	return names
}

// state says whether a Region can answer.
func (r *RegionStatus) state() string {
	switch {
	case r.Leader != "":
		return "up"
	case slices.ContainsFunc(r.Nodes, func(n NodeStatus) bool { return n.State == Running }):
		return "no leader"
	}
	return "down"
}

// state is that of a node's process, and why it ended.
func (n *NodeStatus) state() string {
	switch {
	case n.ExitCode == nil:
		return n.State
	case n.ExitReason == "":
		return fmt.Sprintf("%s (%d)", n.State, *n.ExitCode)
	}
	return fmt.Sprintf("%s (%d: %s)", n.State, *n.ExitCode, n.ExitReason)
}

// levels names each Region in which some nodes' programs know a newer feature level, and others hold it back.
func (s *Status) levels() (lines []string) {
	for _, r := range s.Regions {
		var mixed []string
		ahead, back := false, false
		for _, n := range r.Nodes {
			switch {
			case n.KnownLevel > 0:
				mixed = append(mixed, fmt.Sprintf("%s knows %d", n.Name, n.KnownLevel))
				ahead = ahead || n.KnownLevel > r.FeatureLevel
				back = back || n.KnownLevel <= r.FeatureLevel
			default:
				back = true
				mixed = append(mixed, n.Name+" does not say")
			}
		}
		if ahead && back {
			lines = append(lines, fmt.Sprintf("%s has %d, and rises when all its nodes know more: %s", r.Region, r.FeatureLevel, strings.Join(mixed, ", ")))
		}
	}
	return lines
}

// sealed says which nodes wait for a secret.
func (s *Status) sealed() (lines []string) {
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			if n.Sealed != "" {
				lines = append(lines, n.Name+": "+n.Sealed)
			}
		}
	}
	return lines
}

// undestroyed names the nodes that could still open deleted key material with old files.
func (s *Status) undestroyed() (lines []string) {
	for _, r := range s.Regions {
		if u := r.Undestroyed; u != nil {
			lines = append(lines, fmt.Sprintf("%s: the keys to %s are not destroyed on %s yet", r.Region, Count(u.Materials, "deleted key material"), strings.Join(u.Nodes, ", ")))
		}
	}
	return lines
}

// identities names the identity file in use, or each one with its nodes if they differ, and the nodes that could not read the newest.
func (s *Status) identities() (lines []string) {
	by := map[string][]string{}
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			if n.State == Running && n.Role != "" {
				by[n.Identity] = append(by[n.Identity], n.Name)
			}
			if n.IdentityError != "" {
				lines = append(lines, n.Name+" still uses the old file: "+n.IdentityError)
			}
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(by)) {
		name := "development access keys alone"
		if digest != "" {
			name = "file " + digest[:12]
		}
		switch {
		case len(by) > 1:
			lines = append(lines, name+": "+strings.Join(by[digest], ", "))
		case digest != "":
			lines = append(lines, name)
		}
	}
	return lines
}

// developmentKeys says whether the access key test works, and for which machines.
func (s *Status) developmentKeys() []string {
	switch keys := s.DevelopmentKeys; {
	case !keys.Work:
		return []string{"off: " + keys.Why}
	case keys.Why != "":
		return []string{"ON, although " + keys.Why}
	}
	return []string{"on, for this machine alone"}
}

// Line is a Region in one line, as `up` tells what changes.
func (r *RegionStatus) Line() string {
	leader, ready := "no leader", 0
	if r.Leader != "" {
		leader = "leader " + r.Leader
	}
	var odd []string
	for _, n := range r.Nodes {
		if n.Ready {
			ready++
		}
		if n.State != Running {
			odd = append(odd, ", "+n.Name+" "+n.State)
		}
	}
	return fmt.Sprintf("%-16s %d of %d ready, %s%s", r.Region, ready, len(r.Nodes), leader, strings.Join(odd, ""))
}
