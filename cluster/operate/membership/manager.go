package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
)

const (
	leaderTimeout       = 15 * time.Second // for a Region with a quorum to elect a leader
	changeTimeout       = 30 * time.Second // for one Raft membership change, including an election
	unresponsiveTimeout = 30 * time.Second // for a joining node to respond
	adminTimeout        = 2 * time.Second  // for one admin request
)

// Cluster is the interface through which a Manager changes cluster.json and controls the nodes'
// processes.
type Cluster interface {
	// Reload returns the current contents of cluster.json.
	Reload() (*layout.Cluster, error)
	// Update atomically applies change to cluster.json and returns the new contents.
	Update(change func(*layout.Cluster) error) (*layout.Cluster, error)
	// PushLayout asks all running nodes to reload cluster.json. It is best effort.
	PushLayout(ctx context.Context)
	// SendLayout copies cluster.json to the machine of a remote node.
	SendLayout(ctx context.Context, name string) error
	// CheckPorts returns an error if another program holds one of the node's local ports.
	CheckPorts(n layout.Node) error
	// StartNode starts a local node unless it is running. It does not wait for readiness.
	StartNode(ctx context.Context, name string) error
	// StopEvicted stops a node that has left the Raft configuration.
	StopEvicted(ctx context.Context, name string) error
	// DropFaults clears the injected faults that name a node.
	DropFaults(ctx context.Context, name string) error
}

// Manager carries out one membership operation. It is not safe for concurrent use: each operation
// gets its own Manager, and the Region's lock serializes those that conflict.
type Manager struct {
	Dir layout.Dir // the cluster's data directory
	// Layout is this operation's read-only snapshot of cluster.json. The Manager replaces it when it
	// locks a Region and after each of its own updates.
	Layout  *layout.Cluster
	Cluster Cluster
	Network network.Network                  // nil means TCP
	Logf    func(format string, args ...any) // reports progress to the operator
	Trace   Trace                            // may be nil
}

// A Trace is called with a node's name before Add, Remove or Replace changes anything. They call end when they return,
// even with an error. They hold the Region's lock during both calls.
type Trace func(name string) (end func())

func (m *Manager) notifyChange(name string) (end func()) {
	if m.Trace == nil {
		return func() {}
	}
	return m.Trace(name)
}

func (m *Manager) client() *client.Client {
	return &client.Client{Dir: m.Dir, Layout: m.Layout, Note: m.Logf, Network: m.Network}
}

func (m *Manager) node(name string) process.Role { return process.Node(m.Dir, name) }

// UpdateRegion applies change to one Region in cluster.json.
func (m *Manager) UpdateRegion(name string, change func(*layout.Region)) error {
	file, err := m.Cluster.Update(func(file *layout.Cluster) error {
		region, ok := file.Region(name)
		if !ok {
			return fmt.Errorf("%s no longer lists Region %s", m.Dir.ClusterFile(), name)
		}
		before := slices.Clone(region.Nodes)
		change(region)
		return m.recordRemoved(before, region.Nodes)
	})
	if err == nil {
		m.Layout = file
	}
	return err
}

// members fetches a Region's Raft configuration from its leader, retrying for up to leaderTimeout
// to ride out an election.
func (m *Manager) members(
	ctx context.Context, region string,
) (leader *adminapi.Client, list []adminapi.Member, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	r, _ := m.Layout.Region(region)
	for {
		leader, err = m.client().Leader(ctx, r)
		if err == nil {
			list, err = leader.Members(ctx)
		}
		if err == nil {
			return leader, list, nil
		}
		if waitErr := wake.Sleep(ctx, pollInterval); waitErr != nil {
			return nil, nil, fmt.Errorf("%w: %w: membership changes require a running majority of the Region's nodes",
				client.ErrUnknown, err)
		}
	}
}
