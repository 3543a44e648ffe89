package operate

import (
	"context"
	"errors"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// DefaultInvitation is the default validity period of an invitation token.
const DefaultInvitation = time.Hour

// Add adds a node to a running Region and waits until it is a ready voter, or a caught-up non-voter
// if readReplica is set. place is a node name, or a Region name to use the lowest free node number.
// The node does not count toward the quorum until it has caught up.
//
// Calling Add again resumes an interrupted addition.
func (c *Cluster) Add(ctx context.Context, place string, readReplica bool) (membership.Addition, error) {
	if err := c.admitStart(ctx); err != nil {
		return membership.Addition{}, err
	}
	end := c.faultHistory().During(faultlog.Action(faultlog.Membership, place, "a node is added: "+place))
	result, err := c.membership().Add(ctx, place, readReplica)
	end(err)
	return result, err
}

// Remove takes a node out of its Raft group and cluster.json, and stops it. A leader transfers
// leadership first. The node's directory is deleted if deleteDir is set, and otherwise moved aside.
// Remove changes nothing if the remaining voters would have no reachable quorum.
//
// Calling Remove again completes an interrupted removal.
func (c *Cluster) Remove(ctx context.Context, name string, deleteDir bool) (membership.Removal, error) {
	end := c.faultHistory().During(faultlog.Action(faultlog.Membership, name, name+" is removed"))
	result, err := c.membership().Remove(ctx, name, deleteDir)
	if err == nil {
		c.faultHistory().End(faultlog.NodeID(faultlog.Stopped, name))
	}
	end(err)
	return result, err
}

// Replace rebuilds a node whose disk is lost or damaged. The new node has the same name and
// addresses, a new ID and an empty Raft log. Replace moves the old directory aside and returns when
// the new node has its Raft role and is ready.
//
// Replacing a running node requires force. An interruption leaves the Region one voter short, and
// calling Replace again resumes or restarts the replacement.
func (c *Cluster) Replace(ctx context.Context, name string, force bool) (membership.Replacement, error) {
	if err := c.admitStart(ctx); err != nil {
		return membership.Replacement{}, err
	}
	end := c.faultHistory().During(faultlog.Action(faultlog.Membership, name, name+" is replaced"))
	result, err := c.membership().Replace(ctx, name, force)
	c.recordStarted([]string{name})
	end(err)
	return result, c.withAdvice(ctx, err, name)
}

// Invite issues a single-use join token, passes it to onToken, and adds a node on the machine that
// presents it. It returns when the node is ready. place and readReplica are as for Add. The token
// expires after within, or when ctx is canceled.
//
// If the node does not become ready, Invite removes it from the cluster before returning.
func (c *Cluster) Invite(
	ctx context.Context, place string, readReplica bool, within time.Duration, onToken func(token string),
) (membership.Addition, error) {
	if err := c.admitStart(ctx); err != nil {
		return membership.Addition{}, err
	}
	return c.membership().Invite(ctx, place, readReplica, within, onToken)
}

// runAdmission admits joining nodes to their Raft groups until ctx is canceled.
func (c *Cluster) runAdmission(ctx context.Context) {
	membership.RunAdmission(ctx, func() *membership.Manager { return c.reloaded().membership() })
}

// membership returns a Manager for one membership operation.
func (c *Cluster) membership() *membership.Manager {
	return &membership.Manager{
		Dir:     c.Dir,
		Layout:  c.snapshot(),
		Cluster: managedCluster{c},
		Network: c.Program.Network,
		Logf:    c.Note,
		Trace:   c.TraceMembership,
	}
}

// managedCluster implements membership.Cluster without adding to Cluster's exported methods.
type managedCluster struct{ c *Cluster }

func (m managedCluster) Reload() (*layout.Cluster, error) { return m.c.reload() }

func (m managedCluster) Update(change func(*layout.Cluster) error) (*layout.Cluster, error) {
	err := m.c.update(change)
	return m.c.snapshot(), err
}

func (m managedCluster) PushLayout(ctx context.Context) { m.c.pushLayout(ctx) }

func (m managedCluster) SendLayout(ctx context.Context, name string) error {
	_, err := m.c.connectSynced(ctx, name)
	return err
}

func (m managedCluster) CheckPorts(n layout.Node) error { return m.c.checkPorts(nodePorts(n)) }

func (m managedCluster) StartNode(ctx context.Context, name string) error {
	return m.c.launch(ctx, name)
}

func (m managedCluster) DropFaults(ctx context.Context, name string) error {
	return m.c.dropFaults(ctx, name)
}

func (m managedCluster) StopEvicted(ctx context.Context, name string) error {
	c := m.c
	if c.isRemote(name) {
		if err := c.Stop(ctx, name); err != nil { // best effort: an evicted node is harmless
			c.Note("stop the removed node manually on its machine: %v", err)
		}
		return nil
	}
	if c.node(name).Alive() {
		return c.Stop(ctx, name)
	}
	return c.release(c.node(name))
}

// pushLayout asks all running nodes to reload cluster.json. It is best effort, because nodes also
// poll the file.
func (c *Cluster) pushLayout(ctx context.Context) {
	_ = c.push(ctx, c.running(), "the updated cluster.json", func(ctx context.Context, node *adminapi.Client) error {
		err := node.ReloadLayout(ctx)
		var rejection *adminapi.ResponseError
		if errors.As(err, &rejection) { // the node keeps its previous copy and logs the reason
			return nil
		}
		return err
	})
}
