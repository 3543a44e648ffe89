package client

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup/survivor"
	"github.com/meridian-kms/meridian/cluster/internal/gate"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/cluster/internal/process/startfail"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/nodenet"
	"github.com/meridian-kms/meridian/region/peer/trust"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
	"github.com/meridian-kms/meridian/replication"
)

// Status collects the status of the whole cluster. A node that does not respond is listed with its
// process state only.
func (c *Client) Status(ctx context.Context) (view.Status, error) {
	c = c.reloaded() // membership can change while a caller polls
	if len(c.Layout.Authority) == 0 && process.CountAlive(c.Dir) > 0 {
		return view.Status{}, trust.ErrNoAuthority // its nodes would seem to hang
	}
	faults, err := c.Faults()
	if err != nil {
		return view.Status{}, err
	}
	settings, err := c.ReplicationSettings()
	if err != nil {
		return view.Status{}, err
	}
	keys, err := c.DevelopmentKeys() // whether the built-in access key "test" is accepted, and why
	// An error is not fatal: nodes ignore an invalid identity file and report it in their status.
	if err != nil {
		keys.Reason = err.Error()
	}
	s := view.Status{
		DevelopmentKeys:    keys,
		LagProfile:         settings.Lag.Name,
		SyncPaused:         settings.Paused,
		ClusterID:          c.Layout.ID,
		DataDir:            string(c.Dir),
		ClockOffsetSeconds: c.Layout.ClockOffsetSeconds,
		Endpoint:           "http://" + c.Layout.Addr(c.Layout.Port),
		Faults:             append([]fault.Rule{}, faults...),
		DiskFull:           c.Dir.DiskFull(),
		InMemory:           c.Layout.Ephemeral,
		Seeding:            gate.IsScopeLocked(c.Dir),

		ElectionTimeoutMillis: c.Layout.ElectionTimeoutMillis,
	}
	c.addGatewayStatus(ctx, &s)
	if failure := startfail.Read(c.Dir); failure.Count >= startfail.Persistent {
		s.FailedProcess, s.StartError = failure.Process, failure.Cause
	}
	s.Regions, s.PendingLinks = c.regionStatuses(ctx) // Waiting lists the links with pending replication
	if err := c.addBackupStatus(&s); err != nil {     // the rest of the status is needed most when files are damaged
		s.BackupCatalogError = err.Error()
	}
	s.UnconvertedRootKeys, _ = c.UnconvertedRootKeys() // a node that cannot read its root key reports that
	s.RootKeyProvider = c.Layout.RootKey
	for i := range s.Regions {
		if err := c.addEvidence(ctx, &c.Layout.Regions[i], &s.Regions[i]); err != nil {
			return s, err
		}
	}
	s.Diagnosis = s.Advice()
	return s, nil
}

// regionStatuses queries all Regions concurrently. It also returns the links with pending replication.
func (c *Client) regionStatuses(ctx context.Context) (regions []view.RegionStatus, pending view.Lags) {
	regions = make([]view.RegionStatus, len(c.Layout.Regions))
	lags := make([]view.Lags, len(regions))
	var wg sync.WaitGroup
	for i := range regions {
		wg.Go(func() {
			regions[i] = c.regionStatus(ctx, &c.Layout.Regions[i])
			c.markUnjoined(ctx, &regions[i]) // reads all nodes, so it precedes the queries that write them
			for j, n := range regions[i].Nodes {
				if n.KnownLevel > 0 { // the node has responded
					wg.Go(func() { regions[i].Nodes[j].KeyRingDamage = c.ringDamage(ctx, n.Name) })
				}
				if n.Name == regions[i].Leader && !n.Unresponsive { // another request would only time out too
					wg.Go(func() { regions[i].Halted = c.haltedKeys(ctx, n.Name) })
					wg.Go(func() { regions[i].RecoveryWait = c.recoveryWait(ctx, n.Name) })
					wg.Go(func() { regions[i].ClockAheadSeconds = c.clockLead(ctx, n.Name) })
					wg.Go(func() { lags[i] = c.lagsOf(ctx, n.Name) })
				}
			}
		})
	}
	wg.Wait()
	for i := range regions {
		regions[i].DownLinks = c.unexplainedDownLinks(lags[i], regions)
	}

	pending = view.Lags{}
	for _, l := range slices.Concat(lags...) {
		if l.PendingKeys > 0 {
			pending = append(pending, l)
		}
	}
	return regions, pending
}

// addBackupStatus fills in the fields of s that concern backups.
func (c *Client) addBackupStatus(s *view.Status) error {
	backups, err := c.Backups()
	if err != nil {
		return err
	}
	for i, r := range s.Regions {
		if newest := backups.Newest[r.Region]; newest.File != "" {
			s.Regions[i].Backup = &newest // before the advice names a backup, addEvidence finds a usable one
		}
	}
	if b := c.Layout.Backups; b != nil {
		s.BackupsLate = c.BackupDue(2 * time.Duration(b.Every) * time.Millisecond)
	}
	c.addInheritedFiles(s)
	return nil
}

// recoveryWait fetches what a Region's recovery waits for from its leader. It returns nil if that does not respond.
func (c *Client) recoveryWait(ctx context.Context, leader string) *keyengine.RecoveryWait {
	node, err := adminapi.Connect(c.Network, c.Dir, leader)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	wait, _ := node.RecoveryWait(ctx)
	return wait
}

// clockLead returns how many seconds a leader's clock offset exceeds the cluster's, or 0 if it does not respond.
func (c *Client) clockLead(ctx context.Context, leader string) int64 {
	node, err := adminapi.Connect(c.Network, c.Dir, leader)
	if err != nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	clock, err := node.Clock(ctx)
	if err != nil {
		return 0
	}
	own := (clock.OffsetMillis + 999) / 1000
	if own <= c.Layout.ClockOffsetSeconds {
		return 0
	}
	return max(0, own-c.reloaded().Layout.ClockOffsetSeconds) // an advance may be under way
}

// lagsOf fetches the outgoing replication lag from a leader. It returns nil if that does not respond.
func (c *Client) lagsOf(ctx context.Context, leader string) view.Lags {
	node, err := adminapi.Connect(c.Network, c.Dir, leader)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	lags, _ := node.Lag(ctx)
	return lags
}

// regionStatus combines the local process state of a Region's nodes with their reported status.
func (c *Client) regionStatus(ctx context.Context, r *layout.Region) view.RegionStatus {
	statuses := c.Statuses(ctx, r)
	s := view.RegionStatus{
		Region:   r.Name,
		Endpoint: "http://" + c.Layout.RegionAddr(r),
		Awaited:  r.Awaited,
	}
	s.Leader, s.Term = c.leaderOf(r, statuses)
	s.RecentElections = recentElections(statuses)
	for _, n := range r.Nodes {
		node := c.nodeStatus(n)
		reported, responded := statuses[n.Name]
		if !n.Remote {
			// A node is lost if it cannot start from its files. One cause is that it is unregistered: an
			// interrupted `meridian recover-region` did not write its new ID to cluster.json.
			dir := c.Dir.Node(n.Name)
			node.Unregistered = unregistered(dir, n.ID)
			node.Lost = node.Lost || node.Unregistered || nodeFilesMissing(dir)
		} else if responded { // a remote node's process is not visible here, so its response gives its state
			node.State = view.Running
			if reported.Paused {
				node.State = view.Paused
			}
		}
		node.Unresponsive = !responded && node.State == view.Running && node.Sealed == ""
		if responded && node.State == view.Running {
			node.Role = reported.Role
			node.Ready = reported.Ready
			node.Clocks = reported.Clocks
			node.OldSettings = reported.OldSettings
			node.OldRootKey = reported.OldRootKey
			node.Behind = reported.NodeAhead
			node.Disputed = reported.Disputed
			node.Seq = reported.Seq
			node.Digest = reported.Digest
			node.Identity = reported.Identity.Digest
			node.IdentityError = reported.Identity.Error
			node.Version = reported.Version
			node.BuildID = reported.BuildID
			node.KnownLevel = reported.SupportedLevel
			if n.Name == s.Leader {
				s.Undestroyed = reported.ShredBacklog
				s.WritesBlocked = reported.WritesBlocked
			}
			s.Life = max(s.Life, reported.Life)
			s.FeatureLevel = max(s.FeatureLevel, reported.FeatureLevel)
			if s.Leader != "" && n.Name != s.Leader && reported.Role == adminapi.Leader {
				node.Role = adminapi.Follower // a deposed leader that has not seen the newer term yet
			}
			if n.ReadReplica && reported.Role == adminapi.Nonvoter {
				node.Role = view.ReadReplica
			}
		}
		s.Nodes = append(s.Nodes, node)
	}
	return s
}

// leaderOf is like [LeaderOf], but also finds a running local leader that does not respond, through its followers.
func (c *Client) leaderOf(r *layout.Region, statuses map[string]adminapi.Status) (name string, term uint64) {
	name, term = LeaderOf(statuses)
	for _, n := range r.Nodes {
		if _, responded := statuses[n.Name]; responded {
			continue
		}
		followedTerm := majorityTerm(r, statuses, n.Name)
		if followedTerm > term && c.nodeStatus(n).State == view.Running {
			name, term = n.Name, followedTerm
		}
	}
	return name, term
}

// majorityTerm returns the term of a leader that forms a majority of the voters with those that follow it, or else 0.
func majorityTerm(r *layout.Region, statuses map[string]adminapi.Status, leader string) (term uint64) {
	voters, votes := 0, 1 // the leader's own
	for _, n := range r.Nodes {
		if n.ReadReplica {
			continue
		}
		voters++
		if s := statuses[n.Name]; s.Role == adminapi.Follower && s.Leader == leader {
			votes++
			term = max(term, s.Term)
		}
	}
	if votes <= voters/2 {
		return 0
	}
	return term
}

// recentElections returns the number of recent elections that all the responding nodes have seen.
func recentElections(statuses map[string]adminapi.Status) int {
	var counts []int
	for _, s := range statuses {
		counts = append(counts, s.RecentElections)
	}
	if len(counts) == 0 {
		return 0
	}
	return slices.Min(counts)
}

// nodeFilesMissing reports whether a node's directory is gone. Damage to individual files is
// detected only when the node starts.
func nodeFilesMissing(d layout.NodeDir) bool {
	_, err := os.Stat(d.NodeFile())
	return errors.Is(err, fs.ErrNotExist)
}

// unregistered reports whether recover-region installed a node directory and was interrupted before
// it wrote the node's new ID to cluster.json. Such a node has a log, but has never run.
func unregistered(d layout.NodeDir, id string) bool {
	f, err := layout.ReadNode(d)
	if err != nil || f.ID == id || f.Joining {
		return false
	}
	_, logErr := os.Stat(d.Raft())
	_, stateErr := os.Stat(d.State())
	return logErr == nil && errors.Is(stateErr, fs.ErrNotExist)
}

// nodeStatus derives a node's status from its process and exit file, without contacting the node.
func (c *Client) nodeStatus(n layout.Node) view.NodeStatus {
	s := view.NodeStatus{
		Name:        n.Name,
		ID:          n.ID,
		State:       view.Stopped,
		ReadReplica: n.ReadReplica,
		Endpoint:    "http://" + n.KMS,
	}
	if r, ok := c.Layout.Region(layout.RegionOf(n.Name)); ok && nodenet.InMemory(c.Network) {
		s.Endpoint = "http://" + c.Layout.RegionAddr(r) // the node has no port of its own
	}
	if n.Remote {
		s.State = view.Silent                        // until the caller gets a response from it
		s.Host, _, _ = net.SplitHostPort(n.Internal) // the address was validated when cluster.json was read
		return s
	}
	nodeProcess := process.Node(c.Dir, n.Name)
	if p, running := nodeProcess.Find(); running {
		s.PID, s.State = p.PID, view.Running
		if p.Paused {
			s.State = view.Paused
		}
		// A node is sealed while it waits for the secret that decrypts its root key, and reports that in a
		// file. The PID rules out a file that an earlier process left behind.
		d := c.Dir.Node(n.Name)
		unsealer := rootlock.Unsealer{Pipe: d.Unseal(), State: d.Sealed()}
		sealed, isSealed := unsealer.Status()
		if isSealed && sealed.PID == p.PID {
			s.Role, s.Sealed = view.Sealed, sealed.Reason
		}
		return s
	}
	if nodeProcess.Ended() { // it exited and left its pid file behind
		c.addExitStatus(&s)
		s.TakenAddress = nodelog.TakenAddress(nodeProcess.LogTail())
		c.addForeignOwner(&s, n)
	}
	return s
}

// addForeignOwner explains the failure of node n, whose status is s, if its directory is another node's. The exit code
// of that refusal is 1, as for any other error.
func (c *Client) addForeignOwner(s *view.NodeStatus, n layout.Node) {
	if s.State != view.Failed || s.ExitReason != "" {
		return
	}
	if _, err := survivor.CheckOwner(c.Dir, c.Layout, n); errors.Is(err, survivor.ErrForeign) {
		s.ExitReason = "foreign"
		s.Inaccessible = err.Error()
	}
}

// addExitStatus completes s, the status of a local node whose process has exited, from the exit code in the
// node's exit file. The node counts as failed unless that code is 0.
func (c *Client) addExitStatus(s *view.NodeStatus) {
	s.State = view.Failed
	code, ok := process.Node(c.Dir, s.Name).ExitCode()
	info, err := os.Stat(c.Dir.Node(s.Name).Exit())
	if err == nil && info.Size() == 0 { // the disk was too full for the node to write its exit code
		code, ok = adminapi.ExitFatal, true
	}
	if !ok {
		return
	}
	s.ExitCode = &code
	s.ExitReason = exitReason(code)
	s.Lost = code == adminapi.ExitUnusable // its files are missing or damaged
	if code == 0 {
		s.State = view.Stopped
	}
	// Replace the node only if it is lost or its state differs from the leader's. Other failures, such as a
	// port in use or an outdated binary, can be fixed in place.
	s.Replace = code == adminapi.ExitDiverged || s.Lost
}

// exitReason maps a node's exit code to the value of NodeStatus.ExitReason.
func exitReason(code int) string {
	switch code {
	case adminapi.ExitFatal:
		return "storage"
	case adminapi.ExitDiverged:
		return "diverged"
	case adminapi.ExitOutdated:
		return "outdated"
	case adminapi.ExitUnusable:
		return "lost"
	case adminapi.ExitContradicted:
		return "contradicted"
	}
	return ""
}

// Faults returns the injected faults that are currently active.
func (c *Client) Faults() ([]fault.Rule, error) {
	t, err := fault.Load(c.Dir.FaultsFile())
	return t.Live(time.Now()), err
}

// ReplicationSettings returns the cross-Region replication settings: the configured delays (lag
// profile) and the paused Regions.
func (c *Client) ReplicationSettings() (replication.Settings, error) {
	return replication.LoadSettings(c.Dir.ReplicationFile())
}
