package cluster

import (
	"context"
	"fmt"

	"github.com/meridian-kms/meridian/region/layout"
)

// Replacement is the result of Replace.
type Replacement struct {
	Name  string `json:"name"`
	OldID string `json:"oldId"`
	ID    string `json:"id"`
	Lost  string `json:"lost,omitempty"` // new path of the old directory; empty if there was none
}

// Replace rebuilds a node whose disk is lost or damaged. The new node has the same name and
// addresses, a new ID and an empty Raft log. Replace moves the old directory aside and returns when
// the new node has its Raft role and is ready.
//
// Replacing a running node requires force. An interruption leaves the Region one voter short, and
// calling Replace again resumes or restarts the replacement.
func (c *Cluster) Replace(ctx context.Context, name string, force bool) (result Replacement, err error) {
	n, unlock, err := c.lockNode(ctx, name, "replace")
	if err != nil {
		return result, err
	}
	defer unlock()
	defer func() { err = c.withAdvice(ctx, err, name) }()
	region, _ := c.File.Region(layout.RegionOf(name))
	switch {
	case n.Remote:
		return result, fmt.Errorf("%w: node %s runs on another machine, which gets a new node when it joins with an empty directory; otherwise run `meridian remove %s`, then `meridian invite %s`",
			ErrUsage, name, name, region.Name)
	case len(region.Nodes) == 1:
		return result, fmt.Errorf("node %s is the only node of %s: there is no other node to rebuild it from", name, region.Name)
	}
	p, runs := c.node(name).Find()
	resuming := false
	if runs && !p.Paused {
		_, resuming = c.findJoining(ctx, name, n.ReadReplica)
	}
	if runs && !resuming && !force {
		return result, fmt.Errorf("node %s is running (process %d): stop it first if its disk is faulty, or use --force", name, p.PID)
	}
	result = Replacement{Name: name, OldID: n.ID}
	if !runs {
		if err := c.checkPorts(nodePorts(n)); err != nil { // wait for a process that exits because its directory was deleted
			return result, err
		}
	}
	if !resuming {
		if n, result.Lost, err = c.provision(ctx, n); err != nil {
			return Replacement{}, err
		}
	}
	result.ID = n.ID
	if err := c.admit(ctx, n); err != nil {
		return result, fmt.Errorf("%w; run `meridian replace %s` to resume", err, name)
	}
	return result, nil
}
