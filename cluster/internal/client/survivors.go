package client

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/backup/survivor"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// addEvidence completes the status s of Region r with what the repair advice needs before it gives up data.
//
// An inspection reads all of a node's files, so it needs a reason. While a majority runs, that majority has every
// write, and it is enough to find out why a node's storage failed. Otherwise any sign of a loss has all stopped
// nodes inspected, and the survivors compared with the best backup.
func (c *Client) addEvidence(ctx context.Context, r *layout.Region, s *view.RegionStatus) error {
	isRunning := func(n view.NodeStatus) bool { return n.State == view.Running }
	isSuspect := func(n view.NodeStatus) bool { return isOutOfReach(n) || c.storageExitCode(n) != 0 }
	inspectAll := !s.HasQuorum(isRunning) && slices.ContainsFunc(s.Nodes, isSuspect)
	positions := map[string]statedb.Meta{} // of the stopped survivors, by name
	for i, n := range r.Nodes {
		node := &s.Nodes[i]
		wanted := inspectAll || c.storageExitCode(*node) == adminapi.ExitFatal
		if !wanted || n.Remote || node.PID != 0 {
			continue
		}
		verdict, err := survivor.Inspect(ctx, c.Dir, c.Layout, n)
		if process.Node(c.Dir, n.Name).Alive() { // it has started meanwhile, and changed its files
			continue
		}
		c.addVerdict(node, verdict, err)
		if verdict.Survives {
			positions[n.Name] = verdict.Position
		}
	}
	if s.HasQuorum(func(n view.NodeStatus) bool { return !isOutOfReach(n) }) {
		return nil
	}
	catalog := backup.Catalog{Dir: c.Dir}
	if _, err := catalog.Read(); err != nil { // Status reports the error
		s.BackupsUnknown = true
		return nil
	}
	best, err := catalog.NewestUsable(ctx, c.Layout, r.Name)
	s.Backup = best
	s.MissingBackupDir = catalog.MissingDir(ctx, c.Layout, r.Name, best)
	if err != nil || best == nil {
		return err
	}
	if position, known := c.bestPosition(ctx, r, s.Nodes, positions); known {
		s.BackupAhead = survivor.BackupAhead(ctx, c.Dir, c.Layout.ID, best.File, position)
	}
	return nil
}

func isOutOfReach(n view.NodeStatus) bool { return n.Lost || n.State == view.Silent }

// storageExitCode returns the exit code of a stopped node whose last run ended because of its files, or 0. Unlike
// n.ExitCode, it outlasts the cluster's shutdown, which under `meridian serve` follows at once.
func (c *Client) storageExitCode(n view.NodeStatus) int {
	if n.PID != 0 {
		return 0
	}
	var exit layout.ExitFile
	if err := layout.ReadFile(c.Dir.Node(n.Name).Exit(), &exit); err != nil {
		return 0
	}
	if exit.Code != adminapi.ExitFatal && exit.Code != adminapi.ExitUnusable {
		return 0
	}
	return exit.Code
}

// addVerdict corrects n with the result of survivor.Inspect. The files may have been repaired, or damaged, since
// the node exited.
func (c *Client) addVerdict(n *view.NodeStatus, v survivor.Verdict, inaccessible error) {
	n.Lost = v.Damage != nil
	n.Salvageable = n.Lost && v.Survives
	n.NeedsKeyRing = v.NeedsRing
	if inaccessible != nil {
		n.Inaccessible = inaccessible.Error()
		if fix := fileerr.Advice(inaccessible); fix != "" {
			n.Inaccessible += "; " + fix
		}
	}
	if c.storageExitCode(*n) == 0 {
		return
	}
	n.Replace = n.Lost
	if n.Lost {
		n.Damage = v.Damage.Error()
	} else if n.ExitCode != nil {
		n.ExitReason = exitReason(adminapi.ExitFatal)
	}
}

// bestPosition returns the end of the most recent Raft log among a Region's survivors, given the positions of the
// stopped ones. known is false if there is no survivor, or one whose position is unknown.
func (c *Client) bestPosition(
	ctx context.Context, r *layout.Region, nodes []view.NodeStatus, stopped map[string]statedb.Meta,
) (best statedb.Meta, known bool) {
	for _, n := range nodes {
		position := stopped[n.Name]
		if n.Inaccessible != "" || n.State == view.Paused {
			return best, false
		}
		if n.State == view.Running {
			reported, err := c.NodeStatus(ctx, n.Name)
			if err != nil || reported.LastIndex == 0 { // it has no log to compare
				return best, false
			}
			position.Life = max(reported.Life, r.Life)
			position.Term, position.Index = reported.LastTerm, reported.LastIndex
		}
		if rebirth.Newer(position, best) {
			best = position
		}
	}
	return best, best.Index > 0
}
