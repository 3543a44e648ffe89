package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/layout"
)

// Advice describes one problem with a cluster and the next step to fix it. `status`, `doctor`, the
// console and failing commands all show the same advice.
type Advice struct {
	About   string `json:"about"` // the affected Region, nodes or component
	Problem string `json:"says"`  // with its impact
	// Next is the command to run next, without the binary's name. It is empty if there is nothing
	// to run now.
	Next string `json:"next,omitempty"`
	// Shell replaces Next if the step is not a meridian command. It is a complete command line.
	Shell string `json:"shell,omitempty"`
	// FollowUp is a command that must follow Next at once, because the status in between does not show the problem.
	FollowUp     string `json:"then,omitempty"`
	Cost         string `json:"cost,omitempty"` // the data that running Next would lose; empty if none
	BlocksWrites bool   `json:"stops,omitempty"`
	// Else is the fallback command, for when Next does not help or the problem does not clear by
	// itself.
	Else     string `json:"else,omitempty"`
	ElseCost string `json:"elseCost,omitempty"`
}

// Descriptions of the data lost by each way of recovering a Region.
const (
	costNewest = "changes stored only on the lost nodes, even if they were acknowledged to clients"
	costBackup = "changes made since the backup, unless they were replicated to another Region"
	costEmpty  = "all of the Region's single-Region keys, and any multi-Region key data that no other Region has"
)

// notRunning is the problem of a cluster that is stopped.
const notRunning = "not running"

// Advice returns the cluster's problems and their remedies, in the order in which to apply them. It
// is a pure function of s.
func (s *Status) Advice() []Advice {
	var list []Advice
	if s.DiskFull { // no other step can succeed before this one
		list = append(list, DiskFull())
	}
	gateway := s.gatewayAdvice()
	if len(gateway) > 0 && s.singleProcess() { // the nodes' problems are only its symptoms
		return append(list, gateway...)
	}
	return slices.Concat(list, gateway, s.takenPortAdvice(), s.failedStartAdvice(), s.rootKeyAdvice(),
		s.clusterAdvice())
}

// failedStartAdvice returns the advice for a gateway or supervisor that another start would not bring back.
func (s *Status) failedStartAdvice() []Advice {
	if s.FailedProcess == "" || s.TakenAddress != "" { // takenPortAdvice is more specific
		return nil
	}
	problem := "could not start: " + s.StartError
	stillFails := s.SupervisorPID != 0 // without a supervisor, only the next start shows whether the cause is gone
	if !stillFails {
		problem += ". Remove the cause before you start the cluster again"
	}
	next := "logs " + s.FailedProcess
	return []Advice{{About: s.FailedProcess, Problem: problem, Next: next, BlocksWrites: stillFails}}
}

// takenPortAdvice names the ports that must be freed before the steps that start their processes.
func (s *Status) takenPortAdvice() (list []Advice) {
	add := func(about, address string) {
		if address != "" {
			problem := "could not start, because " + address + " was taken by another program. First stop that program"
			list = append(list, Advice{About: about, Problem: problem})
		}
	}
	if s.TakenAddress != "" && s.SupervisorPID == 0 {
		problem := "cannot start while another program listens on " + s.TakenAddress +
			". Stop that program, or choose another port with --port"
		if s.TakenByMeridian {
			problem = fmt.Sprintf("this stopped cluster hides the Meridian server that listens on %s. To use that "+
				"server, add --endpoint http://%[1]s. To start this cluster, stop that server, or choose another "+
				"port with --port", s.TakenAddress)
		}
		list = append(list, Advice{About: "gateway", Problem: problem, BlocksWrites: true})
	} else {
		add("gateway", s.TakenAddress)
	}
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			add(n.Name, n.TakenAddress)
		}
	}
	return list
}

// DiskFull returns the advice for a cluster whose disk is full.
func DiskFull() Advice {
	const problem = "the disk is full, so nodes exit with code 3 and cannot start: make room first; no data is lost"
	return Advice{About: "disk", Problem: problem, BlocksWrites: true}
}

// clusterAdvice returns each Region's problems and then the cluster-wide ones, with the meridian
// subcommand to run next. If the supervisor or the gateway is down, it reports only that,
// or the recoveries that must precede the next start.
func (s *Status) clusterAdvice() (list []Advice) {
	if s.SupervisorPID == 0 || s.GatewayPID == 0 {
		problem := "nodes are running, but the supervisor or the gateway is not"
		needsFiles := false // the operator must find or repair files before the recovery
		if !slices.ContainsFunc(s.Regions, func(r RegionStatus) bool { return r.any(NodeStatus.alive) }) {
			problem = notRunning
			// Another start would fail like the last one, and a recovery needs no running cluster.
			for _, r := range s.Regions {
				if r.any(func(n NodeStatus) bool { return n.Damage != "" }) && !r.HasQuorum(NodeStatus.mayBeUsable) {
					list = append(list, r.quorumLossAdvice(""))
					needsFiles = needsFiles || r.MissingBackupDir != "" || r.BackupsUnknown || r.needsKeyRing()
				}
			}
		}
		needsRecovery := slices.ContainsFunc(list, func(a Advice) bool { return a.Next != "" })
		startWouldFail := s.FailedProcess != "" || s.TakenAddress != ""
		start := Advice{About: "cluster", Problem: problem, Next: "up --detach"}
		switch {
		case startWouldFail:
			return list
		case needsFiles || needsRecovery:
			start.Problem += ", so no Region serves requests. After the recovery, start it with `" +
				s.program() + " up`"
			start.Next = ""
			return append(list, start)
		}
		return []Advice{start}
	}

	list = s.keyRingAdvice() // first, because other steps stop nodes
	var sealed []string      // nodes that are waiting for the secret that decrypts their keys
	for _, r := range s.Regions {
		for _, a := range r.advice(linkfault.Faults(s.Faults).Inside(r.Region)) {
			a.BlocksWrites = r.Leader == ""
			list = append(list, a)
		}
		list = append(list, r.clockAdvice()...)
		list = append(list, r.blockedLeaderAdvice()...)
		list = append(list, r.downLinkAdvice()...)
		list = append(list, r.oldSettingsAdvice()...)
		sealed = append(sealed, r.names(func(n NodeStatus) bool { return n.Sealed != "" })...)
	}
	list = mergeByVerb(list, "start ", "resume ") // "start a" and "start b" become "start a b"
	for i := range s.Regions {                    // after the steps that would bring the awaited Regions back
		list = append(list, s.recoveryWaitAdvice(&s.Regions[i])...)
	}

	list = append(list, s.electionStormAdvice()...)
	list = append(list, s.alignmentAdvice()...)
	if identityErr := s.identityError(); identityErr != "" {
		problem := "invalid, so the previous version stays active: " + identityErr + ". Fix the file in place"
		list = append(list, Advice{About: "identity file", Problem: problem})
	}
	if s.ScheduleLacksKeyRing {
		problem := fmt.Sprintf("the scheduled backups of %s cannot be restored, because no key ring is saved. Give "+
			"the schedule a directory with `%s up --backup-keyring DIRECTORY`",
			strings.Join(s.UnsavedKeyRings, ", "), s.program())
		list = append(list, Advice{About: "backups", Problem: problem})
	} else if s.BackupsLate {
		const logHint = "supervisor.log in the cluster directory"
		problem := "the scheduled backup is overdue. See " + logHint + " for the cause"
		if !slices.ContainsFunc(s.Regions, func(r RegionStatus) bool { return r.Backup != nil }) {
			problem = "no backup exists yet. If none appears within a minute, see " + logHint
		}
		list = append(list, Advice{About: "backups", Problem: problem, Next: "backup"})
	}
	if len(sealed) > 0 {
		const problem = "sealed: cannot decrypt their key rings or serve requests"
		list = append(list, Advice{About: strings.Join(sealed, " "), Problem: problem, Next: "unseal"})
	}
	var rules []string
	for _, rule := range s.Faults {
		rules = append(rules, rule.String())
	}
	if len(rules) > 0 {
		list = append(list, Advice{About: "faults", Problem: "active: " + strings.Join(rules, ", "), Next: "heal"})
	}
	if len(s.SyncPaused) > 0 {
		const problem = "cross-Region replication is paused in both directions"
		list = append(list, Advice{About: strings.Join(s.SyncPaused, " "), Problem: problem, Next: "sync resume"})
	}
	return list
}

const keyRingInMemory = "must keep running until the key ring on disk is repaired"

// keyRingAdvice returns the advice for the running nodes that cannot open their key ring's files.
func (s *Status) keyRingAdvice() []Advice {
	var names []string
	for _, r := range s.Regions {
		names = append(names, r.names(NodeStatus.keyRingDamaged)...)
	}
	if len(names) == 0 {
		return nil
	}
	return []Advice{{About: strings.Join(names, " "), Problem: keyRingInMemory, Next: "verify"}}
}

func (n NodeStatus) keyRingDamaged() bool { return n.KeyRingDamage != "" }

// stormElections is the number of elections in a minute that make an election storm.
const stormElections = 5

// electionStormAdvice recommends a longer election timeout if Regions keep losing their leaders although all
// their nodes run and no network fault is injected.
func (s *Status) electionStormAdvice() []Advice {
	var regions []string
	most := 0
	for _, r := range s.Regions {
		allRunning := !r.any(func(n NodeStatus) bool { return n.State != Running })
		if allRunning && r.RecentElections >= stormElections && !r.WritesBlocked {
			regions = append(regions, r.Region)
			most = max(most, r.RecentElections)
		}
	}
	if len(regions) == 0 || len(s.Faults) > 0 {
		return nil
	}
	timeout := max(time.Duration(s.ElectionTimeoutMillis)*time.Millisecond, layout.MinElectionTimeout)
	fix := "Give it more CPU time or a faster disk"
	if longer := min(4*timeout, layout.MaxElectionTimeout); longer > timeout {
		fix = fmt.Sprintf("Stop the cluster, and start it with `--election-timeout %v`", longer)
	}
	problem := fmt.Sprintf("%d Raft elections in the last minute. Unless you paused or partitioned nodes, "+
		"the machine is too slow for an election timeout of %v. %s", most, timeout, fix)
	return []Advice{{About: strings.Join(regions, " "), Problem: problem}}
}

// identityError returns the first error that a node reports for the identity file, or "".
func (s *Status) identityError() string {
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			if n.IdentityError != "" {
				return n.IdentityError // all nodes read the same file
			}
		}
	}
	return ""
}

// mergeByVerb merges the advice entries whose commands start with the same verb, so that "start a"
// and "start b" become "start a b". The merged entry keeps the first fallback.
func mergeByVerb(list []Advice, verbs ...string) (out []Advice) {
	first := map[string]int{}
	for _, a := range list {
		i := slices.IndexFunc(verbs, func(verb string) bool { return strings.HasPrefix(a.Next, verb) })
		if i < 0 {
			out = append(out, a)
			continue
		}
		if at, seen := first[verbs[i]]; seen {
			out[at].About += " " + a.About
			out[at].BlocksWrites = out[at].BlocksWrites || a.BlocksWrites
			out[at].Next += " " + strings.TrimPrefix(a.Next, verbs[i])
			if out[at].Else == "" {
				out[at].Else, out[at].ElseCost = a.Else, a.ElseCost
			}
			if _, more, _ := strings.Cut(a.Problem, "; "); !strings.Contains(out[at].Problem, more) {
				out[at].Problem += "; " + more
			}
			continue
		}
		first[verbs[i]] = len(out)
		out = append(out, a)
	}
	return out
}

// alive reports whether the node's process exists, running or paused.
func (n NodeStatus) alive() bool { return n.State == Running || n.State == Paused }

// usable reports whether the node can take part in its Raft group with its existing files: they are
// neither lost nor diverged, and its host is reachable.
func (n NodeStatus) usable() bool {
	return !n.Lost && n.ExitReason != "diverged" && !n.contradicted() && n.State != Silent
}

// IsVoter reports whether the node counts toward its Region's quorum.
func (n NodeStatus) IsVoter() bool { return !n.ReadReplica && !n.Unjoined }

// HidesLog reports whether the node can take part in its Raft group, but does not respond now.
func (n NodeStatus) HidesLog() bool {
	responds := n.State == Running && !n.Unresponsive && n.Sealed == ""
	return n.usable() && !responds
}

// mayBeUsable is like usable, but gives a node whose host does not respond the benefit of the doubt.
func (n NodeStatus) mayBeUsable() bool { return n.usable() || n.silent() }

// inaccessible reports whether the node's files could not be inspected, and so may be intact.
func (n NodeStatus) inaccessible() bool { return n.Inaccessible != "" }

// foreign reports whether the node refused to start on another node's directory. Its own may be intact elsewhere.
func (n NodeStatus) foreign() bool { return n.ExitReason == "foreign" }

// down reports whether the node is not running but can simply be started.
func (n NodeStatus) down() bool { return n.usable() && !n.alive() && !n.foreign() && !n.Unjoined }

// crashed reports whether the node exited with an error of its own, and not for a signal or a taken port.
func (n NodeStatus) crashed() bool {
	return n.down() && n.TakenAddress == "" && n.ExitCode != nil && *n.ExitCode > 0 && *n.ExitCode < 128
}

// exitHints returns repair hints for the nodes that exited for a reason that the operator must fix.
// Each hint starts with ": ".
func (r *RegionStatus) exitHints() (text string) {
	for _, n := range r.Nodes {
		why := map[string]string{
			"storage":  "its files could not be read or written: make room on the disk or repair it",
			"outdated": "its binary is too old: start it with the version that the other nodes run",
		}[n.ExitReason]
		why = cmp.Or(n.Inaccessible, why)
		if why != "" && n.down() {
			text += ": " + why
		}
	}
	return text
}

func (n NodeStatus) silent() bool { return n.State == Silent }
func (n NodeStatus) paused() bool { return n.State == Paused }

func (r *RegionStatus) any(match func(NodeStatus) bool) bool {
	return slices.ContainsFunc(r.Nodes, match)
}

// names returns the names of the nodes that satisfy match. If all nodes of a multi-node Region
// match, it returns the Region's name instead.
func (r *RegionStatus) names(match func(NodeStatus) bool) (names []string) {
	for _, n := range r.Nodes {
		if match(n) {
			names = append(names, n.Name)
		}
	}
	if len(names) > 1 && len(names) == len(r.Nodes) {
		return []string{r.Region}
	}
	return names
}

// voters counts the Raft voters that satisfy match.
func (r *RegionStatus) voters(match func(NodeStatus) bool) (n int) {
	for _, node := range r.Nodes {
		if node.IsVoter() && match(node) {
			n++
		}
	}
	return n
}

// advice returns the problems of one Region, each with the subcommand to run (Next) or a fallback
// (Else). A permanent loss of quorum hides all other problems. faults are those inside the Region.
func (r *RegionStatus) advice(faults linkfault.Faults) (list []Advice) {
	// A node is silent if it is on another host and does not respond. Give it the benefit of the doubt: it
	// may still be running.
	mayBeRunning := func(n NodeStatus) bool { return n.State == Running || n.silent() }
	// A leader that has lost its quorum does not count, even if it has not stepped down yet.
	hasLeader := r.Leader != "" && r.HasQuorum(mayBeRunning)
	if !hasLeader && !r.HasQuorum(NodeStatus.mayBeUsable) {
		return []Advice{r.quorumLossAdvice("; other Regions are unaffected")}
	}
	impact := r.Region + " keeps serving from its other nodes"
	if r.leaderUnknown() {
		impact = r.Region + " may have no leader, but other Regions are unaffected"
	} else if !hasLeader {
		impact = r.Region + " has no leader and cannot accept writes, but other Regions are unaffected"
	} else if r.WritesBlocked {
		impact = r.Region + " cannot accept writes, but other Regions are unaffected"
	}
	if r.any(NodeStatus.down) {
		start := r.commandAdvice("start", NodeStatus.down, "stopped"+r.exitHints()+"; "+impact)
		// A leader has every write, so a replacement loses nothing. A recovery can, and a crash shows no damage.
		if i := slices.IndexFunc(r.Nodes, NodeStatus.crashed); i >= 0 && hasLeader {
			start.Else = "replace " + r.Nodes[i].Name
		}
		if r.needsAlarmRecovery() {
			start = copyBeforeStart(start)
		}
		list = append(list, start)
	}
	list = append(list, r.foreignDirAdvice(hasLeader, impact)...)
	if r.any(NodeStatus.paused) {
		list = append(list, r.commandAdvice("resume", NodeStatus.paused, "paused; "+impact))
	}
	if r.any(NodeStatus.silent) {
		list = append(list, r.silentHostAdvice(hasLeader, impact))
	}
	unresponsive := r.unresponsiveAdvice()
	if hasLeader { // only a leader can change the Raft membership, for example to replace a lost node
		return slices.Concat(list, unresponsive, r.membershipAdvice(impact), r.haltedAdvice())
	}
	// Sealed nodes wait for `meridian unseal`, which the caller suggests.
	anySealed := r.any(func(n NodeStatus) bool { return n.Sealed != "" })
	if len(list) == 0 && !anySealed && !r.leaderUnknown() { // no node's state explains the missing leader
		list = append(list, cmp.Or(r.forgottenAdvice(), r.electionAdvice(faults)))
	}
	return append(list, unresponsive...)
}

// foreignDirAdvice returns the advice for the nodes that refused to start on another node's directory. It has no
// command to run now, because only the operator knows where their own files are.
func (r *RegionStatus) foreignDirAdvice(hasLeader bool, impact string) (list []Advice) {
	for _, n := range r.Nodes {
		if !n.foreign() {
			continue
		}
		a := Advice{About: n.Name}
		a.Problem = "refused to start, because " + n.Inaccessible + "; " + impact + ". Put its own directory back first"
		if hasLeader { // a leader has every write of this Region
			a.Else = "replace " + n.Name
			a.ElseCost = "the key ring in that directory, so first move the directory away if its owner needs it"
		}
		list = append(list, a)
	}
	return list
}

// electionAdvice returns the advice for a Region that has no leader, although enough voters run. If faults prevent
// an election, it has no command: they survive a restart, and have an Advice of their own.
func (r *RegionStatus) electionAdvice(faults linkfault.Faults) Advice {
	var running []string
	for _, n := range r.Nodes {
		if n.IsVoter() && n.State == Running {
			running = append(running, n.Name)
		}
	}
	voters := r.voters(func(NodeStatus) bool { return true })

	a := Advice{About: r.Region}
	switch {
	case len(faults.Electable(running, voters)) == 0:
		a.Problem = "has no leader, because injected faults prevent an election: " + faults.String()
	case len(faults) > 0:
		a.Problem = "has no leader yet, and injected faults may delay the election: " + faults.String()
		a.Else = "restart " + r.Region // the faults may be harmless, and a node hung
	default:
		a.Problem = "has no leader yet; an election usually takes a few seconds"
		a.Else = "restart " + r.Region
	}
	if r.any(NodeStatus.unresponsive) { // the restart could fail at that node, which has an Advice of its own
		a.Else = ""
	}
	return a
}

// commandAdvice returns the advice to run the subcommand verb on the nodes that satisfy match.
func (r *RegionStatus) commandAdvice(verb string, match func(NodeStatus) bool, problem string) Advice {
	targets := strings.Join(r.names(match), " ")
	return Advice{About: targets, Problem: problem, Next: verb + " " + targets}
}

// membershipAdvice returns the advice for a node that must be replaced, and for planned nodes whose
// hosts have not joined. impact describes the effect on the Region, which must have a leader.
func (r *RegionStatus) membershipAdvice(impact string) (list []Advice) {
	for _, n := range r.Nodes {
		if a, ok := r.replaceAdvice(n, impact); ok {
			list = append(list, a)
			break // replace one node at a time
		}
	}
	if len(r.Awaited) > 0 {
		list = append(list, remoteHostAdvice(r.Awaited, "no node has joined yet from", impact))
	}
	return list
}

// replaceAdvice returns the advice for node n, if only a replacement can make it serve again.
func (r *RegionStatus) replaceAdvice(n NodeStatus, impact string) (a Advice, ok bool) {
	a.About = n.Name
	hasBadFiles := !n.usable() && !n.silent() // a silent host's files are merely out of reach
	switch {
	case n.contradicted():
		a.Problem = "stopped, because its history differs from its leader's; " + impact + ". It " + ForkRepair(n.Name)
		a.Else, a.ElseCost = "replace "+n.Name, "the writes that only this node has"
	case hasBadFiles && !n.alive():
		a.Problem = "its files are lost or corrupt; " + impact
		a.Next = "replace " + n.Name
	case n.Unjoined && !r.Changing:
		a.Problem = "has not joined its Raft group, or has left it, because an `add`, `replace` or `remove` was " +
			"interrupted; " + impact
		a.Next = "replace " + n.Name
		a.Else = "remove " + n.Name
	default:
		return a, false
	}
	return a, true
}

// HasQuorum reports whether a majority of the Raft voters satisfy match.
func (r *RegionStatus) HasQuorum(match func(NodeStatus) bool) bool {
	all := r.voters(func(NodeStatus) bool { return true }) + r.UnlistedVoters
	return r.voters(match) > all/2
}

// silentHostAdvice returns the advice for the nodes whose hosts do not respond. There must be at least one.
func (r *RegionStatus) silentHostAdvice(hasLeader bool, impact string) Advice {
	var silent []layout.Awaited
	for _, n := range r.Nodes {
		if n.silent() {
			silent = append(silent, layout.Awaited{Name: n.Name, Host: n.Host})
		}
	}
	a := remoteHostAdvice(silent, "no response from", impact)
	if hasLeader {
		return a
	}
	a.Else = "" // the usual fallback, removing a node, needs a leader
	if !r.HasQuorum(NodeStatus.usable) {
		// However long a host is silent, that shows no damage, so no recovery is advised.
		a.Problem += ". Their data may be intact. If you know that their disks are lost, see docs/region-loss.md"
	}
	return a
}

// remoteHostAdvice returns the advice for nodes whose hosts are unreachable or have not joined. The
// fallback removes only the first node, because membership changes one node at a time.
func remoteHostAdvice(nodes []layout.Awaited, problem, impact string) Advice {
	var names, hosts []string
	for _, n := range nodes {
		names, hosts = append(names, n.Name), append(hosts, n.Host)
	}
	return Advice{
		About: strings.Join(names, " "), Else: "remove " + names[0],
		Problem: problem + " " + strings.Join(hosts, ", ") + "; " + impact +
			". Run `join` again on each of these hosts",
	}
}

// quorumLossAdvice returns the advice for a Region that has permanently lost its Raft quorum. others describes the
// effect on the other Regions.
func (r *RegionStatus) quorumLossAdvice(others string) Advice {
	const problem = "lost the files of too many nodes to form a quorum, and cannot accept writes"
	a := Advice{About: r.Region, Problem: problem + others}
	if r.any(func(n NodeStatus) bool { return n.Unregistered }) {
		// recover-region rejects --backup and --empty while a node's files can be read.
		a.Problem = "its recovery was interrupted" + others
		a.Next = "recover-region " + r.Region + " --accept-data-loss"
		a.Cost = costNewest
		if next, cost := r.recoveryCommand(); next != a.Next {
			a.Else, a.ElseCost = next, cost
		}
		return a
	}
	if a.Next, a.Cost = r.recoveryCommand(); a.Cost == costEmpty {
		a.Problem += ". If you have a backup, use --backup FILE --keyring FOLDER instead of --empty"
	}
	// A node that cannot be read may have the most recent log. Only the operator can know that it is gone.
	unread := r.names(func(n NodeStatus) bool { return n.silent() || n.inaccessible() })
	if len(unread) > 0 {
		a.Problem += ". First bring back " + strings.Join(unread, ", ") +
			", which may have more, unless its disk is lost"
	}
	// The same holds for a backup, if the Region would otherwise start empty or from an older one.
	needsMount := r.MissingBackupDir != "" && a.Cost != costNewest
	if needsMount {
		a.Problem += ". First mount " + r.MissingBackupDir + ", which had a backup or its key ring, unless it is lost"
	}
	needsCatalog := r.BackupsUnknown && a.Cost != costNewest
	if needsCatalog {
		a.Problem += ". First look for a backup, because backups.json cannot be read"
	}
	if r.needsKeyRing() {
		a.Problem += ". Its state is intact, and only the key ring is damaged. " +
			"First look for a saved or exported copy: " +
			"`recover-region " + r.Region + " --accept-data-loss --keyring COPY` keeps the keys"
	}
	if len(unread) > 0 || needsMount || needsCatalog || r.needsKeyRing() {
		a.Else, a.ElseCost = a.Next, a.Cost
		a.Next, a.Cost = "", ""
	}
	return a
}

// needsKeyRing reports whether a node would survive with a copy of the key ring, while none survives without it.
func (r *RegionStatus) needsKeyRing() bool {
	return r.any(func(n NodeStatus) bool { return n.NeedsKeyRing }) && !r.any(NodeStatus.survives)
}

// survives reports whether a recovery can continue from the node.
func (n NodeStatus) survives() bool {
	isEmpty := n.Unjoined && n.Seq == 0 // it has yet to receive the log
	return n.Salvageable || (!n.Lost && !n.silent() && !isEmpty)
}

// recoveryCommand returns the recover-region command that loses the least data, and describes the
// loss. It takes a surviving node or a backup, whichever has more, and otherwise an empty Region.
func (r *RegionStatus) recoveryCommand() (command, cost string) {
	command = "recover-region " + r.Region + " --accept-data-loss"
	switch {
	case r.any(NodeStatus.survives) && !r.BackupAhead:
		return command, costNewest
	case r.Backup != nil:
		keyring := cmp.Or(r.Backup.Keyring, "FOLDER")
		return command + " " + shellquote.Join("--backup", r.Backup.File, "--keyring", keyring), costBackup
	}
	return command + " --empty", costEmpty
}

// Concerns reports whether the advice is about the given Region or any of its nodes.
func (a *Advice) Concerns(region string) bool {
	inRegion := func(name string) bool { return layout.RegionOf(name) == region }
	return slices.ContainsFunc(strings.Fields(a.About), inRegion)
}
