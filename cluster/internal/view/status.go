package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/sessions"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// Values of NodeStatus.State.
const (
	Running = "running"
	Paused  = "paused"
	Stopped = "stopped" // stopped by a command, or never started
	Failed  = "failed"  // exited unexpectedly
	Silent  = "silent"  // on a remote host and not responding
)

// ReadReplica is the role of a permanent non-voter. Any other non-voter is catching up before it is
// promoted to a voter.
const ReadReplica = "read-replica"

// Sealed is the role of a node that cannot decrypt its key ring and is waiting for `meridian
// unseal`.
const Sealed = "sealed"

// Status is the result of `meridian status`.
type Status struct {
	ClusterID          string               `json:"clusterId"`
	DataDir            string               `json:"dataDir"` // on the server's machine
	ClockOffsetSeconds int64                `json:"clockOffsetSeconds"`
	Endpoint           string               `json:"endpoint"` // URL of the gateway
	GatewayPID         int                  `json:"frontPid,omitempty"`
	SupervisorPID      int                  `json:"supervisorPid"` // 0 if the supervisor is not running
	Regions            []RegionStatus       `json:"regions"`
	Faults             []fault.Rule         `json:"faults"`
	LagProfile         string               `json:"lagProfile"`            // the active one's name; empty if none
	SyncPaused         []string             `json:"syncPaused,omitempty"`  // Regions whose replication is paused
	PendingLinks       Lags                 `json:"waiting"`               // links with pending replication
	DevelopmentKeys    sessions.Development `json:"developmentKeys"`       // whether the access key "test" works
	BackupsLate        bool                 `json:"backupsLate,omitempty"` // scheduled backups are overdue
	DiskFull           bool                 `json:"diskFull,omitempty"`    // the cluster directory's disk is full
	Diagnosis          []Advice             `json:"diagnosis,omitempty"`   // the result of Status.Advice
	// InMemory means that the keys are lost when the server stops.
	InMemory bool `json:"inMemory,omitempty"`
	// SuspendedPIDs lists those of GatewayPID and SupervisorPID that a signal, such as Ctrl-Z's, has stopped.
	SuspendedPIDs []int `json:"suspendedPids,omitempty"`
	// GatewayHung means that the gateway does not respond, although its process is not suspended.
	GatewayHung bool `json:"gatewayHung,omitempty"`
	// TakenAddress is an address of the gateway that another program uses, if the gateway is not running.
	TakenAddress string `json:"takenAddress,omitempty"`
	// TakenByMeridian means that the cluster is stopped, and that the program at TakenAddress is a Meridian server.
	TakenByMeridian bool `json:"takenByMeridian,omitempty"`
	// FailedProcess is "gateway" or "supervisor" if that process has failed to start, and StartError says why. They
	// stay set until a start succeeds.
	FailedProcess string `json:"failedProcess,omitempty"`
	StartError    string `json:"startError,omitempty"`
	// Seeding is set while requests for the keys of a seed file wait, because it is applied to the running cluster.
	Seeding bool `json:"seeding,omitempty"`
	// ElectionTimeoutMillis is the Raft election timeout, or 0 for the default.
	ElectionTimeoutMillis int64 `json:"electionTimeoutMillis,omitempty"`
	// InheritedBackups and InheritedKeyRings count the files that only `meridian backup prune` deletes.
	InheritedBackups  int `json:"inheritedBackups,omitempty"`
	InheritedKeyRings int `json:"inheritedKeyRings,omitempty"`
	// Adoptable is set if `meridian backup adopt` would take over some of the backups. It is "copy" if the data
	// directory was copied, and "location" if its backup schedule's locations changed.
	Adoptable string `json:"adoptable,omitempty"`
	// InheritedKeyRingPaths lists those key rings.
	InheritedKeyRingPaths []string `json:"inheritedKeyRingPaths,omitempty"`
	// UnlockedKeyRings counts the saved key rings that the cluster's root key provider does not protect.
	UnlockedKeyRings int `json:"unlockedKeyRings,omitempty"`
	// UnsavedKeyRings lists the Regions that are backed up, but whose key ring is not known to be saved.
	UnsavedKeyRings []string `json:"unsavedKeyRings,omitempty"`
	// ScheduleLacksKeyRing means that the backup schedule saves no key ring, and that UnsavedKeyRings is not empty.
	ScheduleLacksKeyRing bool `json:"scheduleLacksKeyRing,omitempty"`
	// MissingKeyRings lists the directories that lack key rings which were saved there, as an empty mount point does.
	MissingKeyRings []string `json:"missingKeyRings,omitempty"`
	// BackupCatalogError says why backups.json cannot be read. Nothing is then known about backups.
	BackupCatalogError string `json:"backupCatalogError,omitempty"`
	// UnconvertedRootKeys lists the local nodes whose root key does not have RootKey, the cluster's provider.
	UnconvertedRootKeys []string `json:"unconvertedRootKeys,omitempty"`
	RootKeyProvider     string   `json:"rootKey,omitempty"` // empty for plain files
	// Binary name to use in suggested commands; empty means "meridian".
	Program string `json:"-"`
	// OtherFaults describes the injected faults that no other field shows, such as fault rules.
	OtherFaults []string `json:"-"`
}

// RegionStatus is the status of one Region and its nodes.
type RegionStatus struct {
	Region   string `json:"region"`
	Life     uint64 `json:"life"`
	Endpoint string `json:"endpoint"`
	Leader   string `json:"leader"` // node name; empty if no leader is known
	Term     uint64 `json:"term"`
	// RecentElections counts the Raft elections of the last minute that every node has seen. Those caused by
	// stopping or killing a node therefore do not count.
	RecentElections int `json:"recentElections,omitempty"`
	// WritesBlocked means that the leader cannot write, because no majority of the voters has connected to it.
	WritesBlocked bool `json:"writesBlocked,omitempty"`
	// UnlistedVoters counts the Raft voters that cluster.json does not list, and that therefore cannot run.
	UnlistedVoters int `json:"unlistedVoters,omitempty"`
	// Changing means that a node is Unjoined, and that a command is changing the Region's membership.
	Changing bool `json:"changing,omitempty"`
	// ClockAheadSeconds is how far Region time is ahead of the cluster's, as after a recovery from a backup with a
	// later clock.
	ClockAheadSeconds int64 `json:"clockAheadSeconds,omitempty"`
	// DownLinks lists the Regions that have a leader, but to which the link stays down without an injected fault.
	DownLinks []string `json:"downLinks,omitempty"`
	// FeatureLevel gates the event types that the Region's log may contain. It increases once every
	// node of the Raft group supports a higher level.
	FeatureLevel uint32       `json:"featureLevel"`
	Nodes        []NodeStatus `json:"nodes"`
	// Awaited lists the planned nodes whose hosts have not run `meridian join` yet.
	Awaited []layout.Awaited `json:"awaited,omitempty"`
	// Backup is the newest backup taken from this host, or nil if none is known.
	Backup *layout.Backup `json:"backup,omitempty"`
	// BackupAhead means that the Region has lost its quorum, and that Backup has more than any surviving node.
	BackupAhead bool `json:"backupAhead,omitempty"`
	// MissingBackupDir is a missing or empty directory that had Backup or a newer one, or its key ring. It is
	// set only if the Region has lost its quorum.
	MissingBackupDir string `json:"missingBackupDir,omitempty"`
	// BackupsUnknown means that the Region has lost its quorum, and that the list of its backups cannot be read.
	BackupsUnknown bool `json:"backupsUnknown,omitempty"`
	// Halted lists the keys that an alarm has halted. It is empty if the Region has no leader.
	Halted []keyengine.HaltedKey `json:"halted,omitempty"`
	// RecoveryWait is set while multi-Region keys reject changes, because their recovery waits for other Regions.
	RecoveryWait *keyengine.RecoveryWait `json:"recoveryWait,omitempty"`
	// Undestroyed reports incomplete crypto-shredding: deleted key material that some nodes,
	// usually ones that were offline, could still decrypt from old files.
	Undestroyed *adminapi.ShredBacklog `json:"undestroyed,omitempty"`
}

// NodeStatus is the status of one node.
type NodeStatus struct {
	Name  string `json:"name"`
	ID    string `json:"id"`
	PID   int    `json:"pid,omitempty"`
	Host  string `json:"host,omitempty"` // the node's host; empty for a local node
	State string `json:"state"`
	Role  string `json:"role,omitempty"`
	// ReadReplica means that the node is a permanent non-voter.
	ReadReplica bool   `json:"readReplica,omitempty"`
	Ready       bool   `json:"ready"`
	Version     string `json:"version,omitempty"` // version of the node's binary
	BuildID     string `json:"buildId,omitempty"` // tells builds of one version apart; empty if unknown
	// KnownLevel is the highest feature level (stored and wire format version) that the node's
	// binary supports.
	KnownLevel uint32 `json:"knownLevel,omitempty"`
	Seq        uint64 `json:"seq"`
	Digest     string `json:"digest,omitempty"`
	Endpoint   string `json:"endpoint"`
	// Unresponsive means that the node's process runs and is not sealed, but has not reported its status.
	Unresponsive bool `json:"unresponsive,omitempty"`
	// Unregistered means that an interrupted recover-region left the node's files. The node cannot
	// start with them, but the next recover-region continues from them.
	Unregistered bool `json:"unregistered,omitempty"`
	// Unjoined means that the node lacks its role in the Raft group. A command that adds, replaces or removes it is
	// running or was interrupted. A remote node is Unjoined only while the Region has no leader.
	Unjoined bool `json:"unjoined,omitempty"`
	// OldSettings and OldRootKey say what has not reached a remote node; see [adminapi.Status].
	OldSettings bool `json:"oldSettings,omitempty"`
	OldRootKey  bool `json:"oldRootKey,omitempty"`
	// Behind and Disputed say why the node cannot be elected; see [adminapi.Status].
	Behind   string `json:"behind,omitempty"`
	Disputed bool   `json:"disputed,omitempty"`
	// Damage describes the missing or damaged file that has stopped the node, if its files were inspected.
	Damage string `json:"damage,omitempty"`
	// KeyRingDamage says why a running node cannot open its key ring's files, which its next start needs.
	KeyRingDamage string `json:"keyRingDamage,omitempty"`
	// Salvageable means that the node is Lost, but that recover-region can use its state or its Raft log.
	Salvageable bool `json:"salvageable,omitempty"`
	// NeedsKeyRing means that the node would be Salvageable with a copy of its key ring, but none is known.
	NeedsKeyRing bool `json:"needsKeyRing,omitempty"`
	// Inaccessible says why the node's files could not be inspected. They may be intact.
	Inaccessible string `json:"inaccessible,omitempty"`
	// TakenAddress is the address that the node found in use, if it has exited for that reason.
	TakenAddress string `json:"takenAddress,omitempty"`
	// Lost means that the node cannot start because its files are missing or damaged.
	Lost     bool   `json:"lost,omitempty"`
	Sealed   string `json:"sealed,omitempty"` // why the node cannot decrypt its key ring; empty if it is not sealed
	ExitCode *int   `json:"exitCode,omitempty"`
	// ExitReason classifies an unexpected exit: "storage" for an I/O failure, "diverged" if the
	// node's state differs from the leader's, "outdated" if its binary is too old for the Region,
	// "lost" if its files are missing or damaged, "foreign" if they are another node's, and
	// "contradicted" if it has applied entries that the Region's log lacks.
	ExitReason string `json:"exitReason,omitempty"`
	Replace    bool   `json:"replace,omitempty"` // a restart would fail again, so the node must be replaced
	// Identity is the digest of the identity file that the node has loaded. IdentityError explains
	// why a newer file was rejected.
	Identity      string `json:"identity,omitempty"`
	IdentityError string `json:"identityError,omitempty"`
	// Clocks is zero unless the clocks of the Region's nodes disagree.
	Clocks adminapi.ClockHealth `json:"clocks,omitzero"`
}

// process returns the PROCESS column: the PID of a local node, or the host of a remote one.
func (n *NodeStatus) process() string {
	if n.Host != "" {
		return "on " + n.Host
	}
	return orDash(n.PID)
}

// Text renders the output of `meridian status`: a table of Regions and nodes, a labeled line for each
// notable condition, such as an injected fault, and finally the problems and the commands to run next.
func (s *Status) Text() string {
	var b strings.Builder
	gateway := "down"
	if s.GatewayPID != 0 {
		gateway = fmt.Sprintf("process %d", s.GatewayPID)
	}
	fmt.Fprintf(&b, "cluster  %s\n", s.ClusterID)
	if s.DataDir != "" {
		fmt.Fprintf(&b, "data     %s\n", s.DataDir)
	}
	fmt.Fprintf(&b, "gateway  %s (%s)\n", s.Endpoint, gateway)
	b.WriteString(s.nodeTable())
	s.writeConditions(&b)
	s.writeAdvice(&b)
	return b.String()
}

// nodeTable renders a row for each Region, followed by an indented row for each of its nodes.
func (s *Status) nodeTable() string {
	return Table(func(row func(string, ...any)) {
		row("NODE\tSTATE\tROLE\tREADY\tSEQ\tPROCESS\tENDPOINT")
		for _, r := range s.Regions {
			var details []string // shown in the ROLE column
			if r.Leader != "" {
				details = append(details, fmt.Sprintf("term %d", r.Term))
			}
			if r.Life > 1 {
				details = append(details, fmt.Sprintf("life %d", r.Life))
			}
			row("%s\t%s\t%s\t\t\t\t%s", r.Region, r.state(), strings.Join(details, ", "), hostPort(r.Endpoint))
			for _, n := range r.Nodes {
				ready := map[bool]string{true: "yes", false: "no"}[n.Ready]
				row("  %s\t%s\t%s\t%s\t%s\t%s\t%s",
					n.Name, n.state(), n.role(), ready, orDash(n.Seq), n.process(), hostPort(n.Endpoint))
			}
		}
	})
}

// writeConditions writes a labeled line for each notable condition of the cluster.
func (s *Status) writeConditions(b *strings.Builder) {
	writeLabeled(b, "feature level", s.levels()...) // upgrades that are under way
	for _, r := range s.Faults {
		writeLabeled(b, "fault", r.String())
	}
	writeLabeled(b, "fault", s.OtherFaults...)
	if s.LagProfile != "" {
		writeLabeled(b, "lag profile", faultlog.LagName(s.LagProfile))
	}
	if s.Seeding {
		writeLabeled(b, "seeding", "requests for the keys and aliases of a seed file wait until it is applied")
	}
	writeLabeled(b, "replication paused", s.SyncPaused...)
	for _, l := range s.PendingLinks {
		writeLabeled(b, "waiting", l.From+" has pending replication to "+l.To+": "+backlogText(&l))
	}
	if s.ClockOffsetSeconds > 0 {
		writeLabeled(b, "time", "moved "+FormatSeconds(s.ClockOffsetSeconds)+" ahead")
	}
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			if n.Damage != "" {
				writeLabeled(b, "damaged", n.Name+": "+n.Damage)
			}
			if n.keyRingDamaged() {
				writeLabeled(b, "key ring", n.Name+" "+keyRingInMemory+": "+n.KeyRingDamage)
			}
			if n.inaccessible() && !n.foreign() { // the advice gives the reason of a refusal
				writeLabeled(b, "not accessible", n.Name+": "+n.Inaccessible)
			}
		}
	}

	writeLabeled(b, "halted", s.halted()...)
	writeLabeled(b, "sealed", s.sealed()...)        // nodes that cannot decrypt their keys yet
	writeLabeled(b, "deletion", s.undestroyed()...) // unfinished crypto-shredding
	writeLabeled(b, "inherited", s.inherited()...)  // old backups that the cluster will not expire
	writeLabeled(b, "backups", s.BackupWarnings()...)
	writeLabeled(b, "identity", s.identities()...)
	writeLabeled(b, "access key "+DevAccessKey, s.developmentKeys()...)
}

// writeAdvice ends the output of `meridian status`. It describes each problem whose fix would lose data
// (Cost) or is not a single command to run now (Next), and then lists all commands to run next.
func (s *Status) writeAdvice(b *strings.Builder) {
	advice := s.Advice()
	for _, a := range advice {
		hasSimpleFix := a.Cost == "" && a.Next != "" && a.FollowUp == ""
		if hasSimpleFix && a.About != "gateway" && a.About != "supervisor" {
			continue // the earlier output already shows the problem
		}
		writeLabeled(b, "problem", a.About+": "+a.Problem)
		if a.Cost != "" {
			writeLabeled(b, "  recovery loses", a.Cost)
		}
		if a.Else != "" {
			writeLabeled(b, "  if this persists", s.program()+" "+a.Else)
			if a.ElseCost != "" {
				writeLabeled(b, "  which loses", a.ElseCost)
			}
		}
	}
	if len(advice) == 1 && advice[0].Problem == notRunning { // the directory does not record which command ran it
		writeLabeled(b, "stopped", "if `serve --data` ran this cluster, repeat that command instead of `up`")
	}
	next := s.commands(advice)
	if len(advice) == 0 { // the cluster is healthy, so the next step is to point clients at it
		next = append(next, `eval "$(`+s.program()+` env)"`)
	}
	writeLabeled(b, "next", next...)
}

// writeLabeled writes each line as "label: line".
func writeLabeled(b *strings.Builder, label string, lines ...string) {
	for _, line := range lines {
		escape.Fprintf(b, "%s: %s\n", label, line)
	}
}

// hostPort strips the scheme from an endpoint URL so that the table fits a terminal.
func hostPort(endpoint string) string { return strings.TrimPrefix(endpoint, "http://") }

func (s *Status) program() string { return cmp.Or(s.Program, "meridian") }

// RepairCommands returns the commands that each [Advice] says to run now, as lines for a shell.
func (s *Status) RepairCommands() []string { return s.commands(s.Advice()) }

func (s *Status) commands(advice []Advice) (commands []string) {
	for _, a := range advice {
		if a.Next != "" || a.Shell != "" {
			commands = append(commands, a.commandLine(s.program()))
		}
	}
	return commands
}

// Nodes returns the names of the nodes in any of the given states. If all of a Region's nodes
// match, it returns the Region's name instead.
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

// state returns the Region's STATE column: "up", "unknown", "no leader" or "down".
func (r *RegionStatus) state() string {
	switch {
	case r.Leader != "":
		return "up"
	case r.leaderUnknown():
		return "unknown"
	case slices.ContainsFunc(r.Nodes, func(n NodeStatus) bool { return n.State == Running }):
		return "no leader"
	}
	return "down"
}

// state returns the node's STATE column, with the exit code and reason if it has exited.
func (n *NodeStatus) state() string {
	switch {
	case n.ExitCode == nil:
		return n.State
	case n.ExitReason == "":
		return fmt.Sprintf("%s (%d)", n.State, *n.ExitCode)
	}
	return fmt.Sprintf("%s (%d: %s)", n.State, *n.ExitCode, n.ExitReason)
}

// role returns the node's ROLE column.
func (n *NodeStatus) role() string {
	if n.Unresponsive {
		return "unresponsive"
	}
	return orDash(n.Role)
}

// levels returns a line for each Region that is partway through an upgrade: some nodes support a
// higher feature level (format version), and the others block it.
func (s *Status) levels() (lines []string) {
	for _, r := range s.Regions {
		var mixed []string
		ahead, back := false, false
		for _, n := range r.Nodes {
			switch {
			case n.KnownLevel > 0:
				mixed = append(mixed, fmt.Sprintf("%s supports %d", n.Name, n.KnownLevel))
				ahead = ahead || n.KnownLevel > r.FeatureLevel
				back = back || n.KnownLevel <= r.FeatureLevel
			default:
				back = true
				mixed = append(mixed, n.Name+" reports no level")
			}
		}
		if ahead && back {
			const text = "%s is at %d until all of its nodes support a higher level: %s"
			lines = append(lines, fmt.Sprintf(text, r.Region, r.FeatureLevel, strings.Join(mixed, ", ")))
		}
	}
	return lines
}

// sealed returns a line, with the reason, for each node that cannot decrypt its key ring and is
// waiting for `meridian unseal`.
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

// undestroyed returns a line for each Region in which crypto-shredding is incomplete, naming the
// nodes that could still decrypt deleted key material.
func (s *Status) undestroyed() (lines []string) {
	for _, r := range s.Regions {
		if u := r.Undestroyed; u != nil {
			const text = "%s: the wrapping keys of %s have not yet been destroyed on %s"
			materials := Count(u.Materials, "deleted key material")
			lines = append(lines, fmt.Sprintf(text, r.Region, materials, strings.Join(u.Nodes, ", ")))
		}
	}
	return lines
}

// identities returns lines that show which identity file (of IAM principals and access keys) is in use,
// grouped by node if the nodes disagree, and any errors from loading a newer file.
func (s *Status) identities() (lines []string) {
	nodesByDigest := map[string][]string{} // the digest is empty for a node without an identity file
	for _, r := range s.Regions {
		for _, n := range r.Nodes {
			hasReported := n.Role != "" && n.Role != Sealed // a sealed node has not loaded the file yet
			if n.State == Running && hasReported {
				nodesByDigest[n.Identity] = append(nodesByDigest[n.Identity], n.Name)
			}
			if n.IdentityError != "" {
				lines = append(lines, n.Name+" still uses the old file: "+n.IdentityError)
			}
		}
	}
	for _, digest := range slices.Sorted(maps.Keys(nodesByDigest)) {
		name := "development access keys only"
		if digest != "" {
			const shownDigits = 12
			name = "file " + digest[:shownDigits]
		}
		switch {
		case len(nodesByDigest) > 1: // the nodes disagree
			lines = append(lines, name+": "+strings.Join(nodesByDigest[digest], ", "))
		case digest != "": // a cluster without an identity file needs no line
			lines = append(lines, name)
		}
	}
	return lines
}

// developmentKeys describes whether the access key "test" is accepted, and from which hosts.
func (s *Status) developmentKeys() []string {
	switch keys := s.DevelopmentKeys; {
	case !keys.Enabled:
		return []string{"off: " + keys.Reason}
	case keys.Reason != "":
		return []string{"ON, although " + keys.Reason}
	}
	return []string{"on, for this host only"}
}

// Line summarizes the Region in one line, for the progress output of `meridian up`.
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
