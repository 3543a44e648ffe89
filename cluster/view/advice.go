package view

import (
	"cmp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/layout"
)

// Advice is one thing that is wrong with a cluster, and the way on from there. `status`, `doctor`, the console and every command that
// cannot do what it was asked for give the same.
type Advice struct {
	About string `json:"about"` // a Region, nodes, or what else is concerned
	Says  string `json:"says"`  // what is lost, and what still works
	// Next is the command that leads one step on, without the program's name; empty: there is nothing to type here now.
	Next string `json:"next,omitempty"`
	Cost string `json:"cost,omitempty"` // what Next costs; empty: nothing
	// Stops says that a Region can change nothing before this is done.
	Stops bool `json:"stops,omitempty"`
	// Else is the command for when Next does not help, or what Says waits for never comes.
	Else     string `json:"else,omitempty"`
	ElseCost string `json:"elseCost,omitempty"`
}

// What giving up costs.
const (
	costNewest = "changes that only the lost nodes had, even if callers were told that they succeeded"
	costBackup = "what was changed since the backup, unless another Region knows of it"
	costEmpty  = "all single-Region keys of that Region, and what no other Region has of the others"
)

// Advice says what to do about everything that is wrong with a cluster, the first step first. It follows from what is known, and from
// nothing else.
func (s *Status) Advice() []Advice {
	if s.DiskFull { // no other step can succeed before this one
		return append([]Advice{DiskFull()}, s.clusterAdvice()...)
	}
	return s.clusterAdvice()
}

// DiskFull returns the advice for a cluster whose disk is full.
func DiskFull() Advice {
	return Advice{About: "disk", Says: "it is full, so nodes stop with exit code 3 and cannot start: make room first; nothing is lost", Stops: true}
}

func (s *Status) clusterAdvice() (list []Advice) {
	if s.SupervisorPID == 0 || s.FrontPID == 0 {
		says := "nobody keeps the front door running, though nodes run"
		if !slices.ContainsFunc(s.Regions, func(r RegionStatus) bool { return r.any(NodeStatus.lives) }) {
			says = "does not run"
		}
		return []Advice{{About: "cluster", Says: says, Next: "up --detach"}}
	}
	var sealed []string
	for _, r := range s.Regions {
		for _, a := range r.advice() {
			a.Stops = r.Leader == ""
			list = append(list, a)
		}
		sealed = append(sealed, r.names(func(n NodeStatus) bool { return n.Sealed != "" })...)
	}
	list = joined(list, "start ", "resume ")
	add := func(needed bool, about, says, next string) {
		if needed {
			list = append(list, Advice{About: about, Says: says, Next: next})
		}
	}
	if wrong := s.wrongIdentity(); wrong != "" {
		list = append(list, Advice{About: "identity file", Says: "it is wrong, and the one before it stays in force: " + wrong + ". Mend it in its place"})
	}
	if s.BackupsLate {
		says := "the newest is older than it should be. supervisor.log in the cluster's folder says why"
		if !slices.ContainsFunc(s.Regions, func(r RegionStatus) bool { return r.Backup != nil }) {
			says = "there are none yet. If the first do not come within a minute, supervisor.log in the cluster's folder says why"
		}
		list = append(list, Advice{About: "backups", Says: says, Next: "backup"})
	}
	add(len(sealed) > 0, strings.Join(sealed, " "), "cannot open their key rings, and answer nothing", "unseal")
	var rules []string
	for _, rule := range s.Faults {
		rules = append(rules, rule.String())
	}
	add(len(rules) > 0, "faults", "in force: "+strings.Join(rules, ", "), "heal")
	add(len(s.SyncPaused) > 0, strings.Join(s.SyncPaused, " "), "neither tells other Regions of its keys nor hears of theirs", "sync resume")
	return list
}

// wrongIdentity is what a node found wrong in the identity file; empty: nothing.
func (s *Status) wrongIdentity() string {
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			if n.IdentityError != "" {
				return n.IdentityError // the others say the same
			}
		}
	}
	return ""
}

// joined makes one command of those that begin alike and take any number of nodes.
func joined(list []Advice, verbs ...string) (out []Advice) {
	first := map[string]int{}
	for _, a := range list {
		i := slices.IndexFunc(verbs, func(verb string) bool { return strings.HasPrefix(a.Next, verb) })
		if i < 0 {
			out = append(out, a)
			continue
		}
		if at, seen := first[verbs[i]]; seen {
			out[at].About += " " + a.About
			out[at].Stops = out[at].Stops || a.Stops
			out[at].Next += " " + strings.TrimPrefix(a.Next, verbs[i])
			if _, more, _ := strings.Cut(a.Says, "; "); !strings.Contains(out[at].Says, more) {
				out[at].Says += "; " + more
			}
			continue
		}
		first[verbs[i]] = len(out)
		out = append(out, a)
	}
	return out
}

// lives says whether the node's process can do something now.
func (n NodeStatus) lives() bool { return n.State == Running || n.State == Paused }

// able says whether the node can take part again with the files that it has.
func (n NodeStatus) able() bool { return !n.Lost && n.ExitReason != "diverged" && n.State != Silent }

// down says whether the node can be started as it is.
func (n NodeStatus) down() bool { return n.able() && !n.lives() }

// broken says whether the node ended by itself, and not because it was killed.
func (n NodeStatus) broken() bool {
	return n.down() && n.ExitCode != nil && *n.ExitCode > 0 && *n.ExitCode < 128
}

// reasons say why nodes stopped by themselves, where that asks something of people.
func (r *RegionStatus) reasons() (text string) {
	for _, n := range r.Nodes {
		if why := map[string]string{
			"storage":  "its files could not be read or written: make room, or mend the disk",
			"outdated": "its program is too old: start it with the one that the other nodes run",
		}[n.ExitReason]; why != "" && n.down() {
			text += ": " + why
		}
	}
	return text
}

func (n NodeStatus) silent() bool { return n.State == Silent }
func (n NodeStatus) paused() bool { return n.State == Paused }

func (r *RegionStatus) any(is func(NodeStatus) bool) bool { return slices.ContainsFunc(r.Nodes, is) }

// names are the nodes of which something is true. The Region stands for all of its nodes.
func (r *RegionStatus) names(is func(NodeStatus) bool) (names []string) {
	for _, n := range r.Nodes {
		if is(n) {
			names = append(names, n.Name)
		}
	}
	if len(names) > 1 && len(names) == len(r.Nodes) {
		return []string{r.Region}
	}
	return names
}

// voters counts the nodes with a vote of which something is true.
func (r *RegionStatus) voters(is func(NodeStatus) bool) (n int) {
	for _, node := range r.Nodes {
		if !node.ReadReplica && is(node) {
			n++
		}
	}
	return n
}

// advice says what to do about a Region.
func (r *RegionStatus) advice() (list []Advice) {
	majority := r.voters(func(NodeStatus) bool { return true })/2 + 1
	able, away := r.voters(NodeStatus.able), r.voters(NodeStatus.silent)
	leader := r.Leader
	if r.voters(func(n NodeStatus) bool { return n.State == Running || n.silent() }) < majority {
		leader = "" // it has lost its majority, and does not know yet
	}
	if leader == "" && able+away < majority {
		return []Advice{r.lost()}
	}
	works := r.Region + " goes on with its other nodes"
	if leader == "" {
		works = r.Region + " has no leader: nothing can be changed there, and the other Regions go on"
	}
	about := func(is func(NodeStatus) bool, what, verb string) {
		if names := r.names(is); len(names) > 0 {
			who := strings.Join(names, " ")
			list = append(list, Advice{About: who, Says: what + "; " + works, Next: verb + " " + who})
		}
	}
	about(NodeStatus.down, "stopped"+r.reasons(), "start")
	if i := slices.IndexFunc(r.Nodes, NodeStatus.broken); i >= 0 { // it may end again
		if a := &list[0]; leader != "" {
			a.Else = "replace " + r.Nodes[i].Name
		} else if r.voters(func(n NodeStatus) bool { return n.able() && !n.broken() }) < majority {
			a.Else, a.ElseCost = r.goOn()
		}
	}
	about(NodeStatus.paused, "paused", "resume")
	var silent []layout.Awaited
	for _, n := range r.Nodes {
		if n.silent() {
			silent = append(silent, layout.Awaited{Name: n.Name, Host: n.Host})
		}
	}
	if len(silent) > 0 {
		a := onMachines(silent, "no answer from", works)
		if leader == "" {
			if a.Else = ""; able < majority {
				a.Else, a.ElseCost = r.goOn()
			}
		}
		list = append(list, a)
	}
	if leader == "" {
		if len(list) == 0 && !r.any(func(n NodeStatus) bool { return n.Sealed != "" }) {
			list = append(list, Advice{About: r.Region, Says: "has no leader yet, which takes a moment", Else: "restart " + r.Region})
		}
		return list
	}
	for _, n := range r.Nodes {
		if !n.silent() && !n.able() && !n.lives() {
			list = append(list, Advice{About: n.Name, Says: "lost its files, or cannot trust them; " + works, Next: "replace " + n.Name})
			break // one at a time
		}
	}
	if len(r.Awaited) > 0 {
		list = append(list, onMachines(r.Awaited, "no node has joined yet from", works))
	}
	return list
}

// onMachines is what to do about nodes whose machines are not there. They are given up one at a time.
func onMachines(nodes []layout.Awaited, what, works string) Advice {
	var names, hosts []string
	for _, n := range nodes {
		names, hosts = append(names, n.Name), append(hosts, n.Host)
	}
	return Advice{
		About: strings.Join(names, " "), Else: "remove " + names[0],
		Says: what + " " + strings.Join(hosts, ", ") + "; " + works + ". Run `join` there again",
	}
}

// lost is what to do about a Region that lost its majority for ever.
func (r *RegionStatus) lost() Advice {
	a := Advice{About: r.Region, Says: "lost the files of most of its nodes, and cannot change anything; the other Regions go on, and replicas there encrypt, decrypt and sign"}
	if r.any(func(n NodeStatus) bool { return n.Unregistered }) {
		// recover-region rejects --backup and --empty while a node's files can be read.
		a.Says, a.Next, a.Cost = "its recovery was interrupted; the other Regions go on", "recover-region "+r.Region+" --accept-data-loss", costNewest
		if next, cost := r.goOn(); next != a.Next {
			a.Else, a.ElseCost = next, cost
		}
		return a
	}
	if a.Next, a.Cost = r.goOn(); a.Cost == costEmpty {
		a.Says += ". If there is a backup, write --backup FILE --keyring FOLDER in place of --empty"
	}
	return a
}

// goOn is the command by which a Region goes on without its majority, from the best that is left.
func (r *RegionStatus) goOn() (command, cost string) {
	command = "recover-region " + r.Region + " --accept-data-loss"
	switch {
	case r.any(func(n NodeStatus) bool { return !n.Lost && !n.silent() }):
		return command, costNewest
	case r.Backup != nil:
		return command + " --backup " + Quoted(r.Backup.File) + " --keyring " + cmp.Or(Quoted(r.Backup.Keyring), "FOLDER"), costBackup
	}
	return command + " --empty", costEmpty
}

// Concerns says whether the advice is about a Region, or nodes of it.
func (a *Advice) Concerns(region string) bool {
	return slices.ContainsFunc(strings.Fields(a.About), func(name string) bool { return layout.RegionOf(name) == region })
}

// Text is an advice in one line.
func (a *Advice) Text(program string) string { return a.About + ": " + a.Answer(program) }

// Answer is Text without what it is about.
func (a *Advice) Answer(program string) string {
	text := a.Says
	if a.Next != "" {
		text += ". Next: `" + program + " " + a.Next + "`" + costs(a.Cost)
	}
	if a.Else != "" {
		text += ". If that does not help, or never happens: `" + program + " " + a.Else + "`" + costs(a.ElseCost)
	}
	return text
}

func costs(what string) string {
	if what == "" {
		return ""
	}
	return ", which costs " + what
}
