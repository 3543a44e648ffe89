package membership

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
)

// lockTimeout limits the wait for a Region's membership lock.
const lockTimeout = 5 * time.Minute

// LockRegion serializes membership changes of a Region across processes. It waits for the Region's
// lock and then reloads cluster.json, which the previous holder may have changed.
func (m *Manager) LockRegion(ctx context.Context, name string) (unlock func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	for logged := false; ; {
		unlock, err := m.tryLockRegion(name)
		if !errors.Is(err, errLocked) {
			return unlock, err
		}
		if !logged {
			logged = true
			m.Logf("waiting: %v", err)
		}
		if wake.Sleep(ctx, pollInterval) != nil {
			return nil, fmt.Errorf("%w: %w", client.ErrUnknown, err)
		}
	}
}

// errLocked means that another command holds the Region's membership lock.
var errLocked = errors.New("another command is changing this Region's membership")

// tryLockRegion is the non-blocking form of LockRegion. It returns errLocked if the lock is held.
func (m *Manager) tryLockRegion(name string) (unlock func(), err error) {
	dir := filepath.Join(string(m.Dir), name)
	if err := os.MkdirAll(dir, 0o700); err != nil { // the Region's directory may have been deleted
		return nil, err
	}
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		f.Close()
		return nil, errLocked
	}
	file, err := m.Cluster.Reload()
	if err = errors.Join(err, datadir.Erase(datadir.NodeStaging(m.Dir, name))); err != nil {
		f.Close()
		return nil, err
	}
	m.Layout = file
	return func() { f.Close() }, nil
}

// lockNode validates a node name, locks the node's Region, and returns the node's current entry in
// cluster.json. verb names the command in error messages.
func (m *Manager) lockNode(ctx context.Context, name, verb string) (n layout.Node, unlock func(), err error) {
	if _, ok := m.Layout.Node(name); !ok {
		if err := m.client().Check(name); err != nil {
			return n, nil, err
		}
		return n, nil, fmt.Errorf("%w: %s is not a node: %s one at a time, such as %s",
			client.ErrUsage, name, verb, layout.NodeName(name, 1))
	}
	if unlock, err = m.LockRegion(ctx, layout.RegionOf(name)); err != nil {
		return n, nil, err
	}
	listed, ok := m.Layout.Node(name)
	if !ok {
		unlock()
		return n, nil, fmt.Errorf("node %s was just removed by another command", name)
	}
	return *listed, unlock, nil
}
