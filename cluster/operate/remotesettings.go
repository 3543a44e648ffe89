package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file keeps `up` and `down` from reporting a change that has not reached the nodes on other machines.

// remoteStatuses returns the status of each remote node that responds, by name.
func (c *Cluster) remoteStatuses(ctx context.Context) map[string]adminapi.Status {
	var mu sync.Mutex
	statuses := map[string]adminapi.Status{}
	_ = c.pollMachines(func(name string) error {
		s, err := c.Client().NodeStatus(ctx, name)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			statuses[name] = s
		}
		return nil
	})
	return statuses
}

// respondingMachines lists the remote nodes that respond, each with its host. It returns "" if there are none.
func (c *Cluster) respondingMachines(ctx context.Context) string {
	var nodes []string
	for name := range c.remoteStatuses(ctx) {
		n, _ := c.snapshot().Node(name)
		nodes = append(nodes, name+" on "+n.Host())
	}
	slices.Sort(nodes)
	return strings.Join(nodes, ", ")
}

// CheckPurge returns an error if the cluster in dir has a remote node that responds. That node would go on serving the
// keys, and nothing could manage it any more.
func CheckPurge(ctx context.Context, dir string) error {
	opened, err := client.Open(dir, func(string, ...any) {})
	if err != nil { // a damaged cluster must still be deleted, as must the directory of a joined node
		return nil
	}
	c := &Cluster{Dir: opened.Dir, File: opened.Layout, Note: opened.Note}
	c.Program.Network = opened.Network
	if nodes := c.respondingMachines(ctx); nodes != "" {
		return errkind.Conflict.Errorf("nothing was stopped or deleted, because nodes on other machines would keep "+
			"serving the keys: %s. On each machine, first stop the node and delete its data directory", nodes)
	}
	return nil
}

// checkRootKeyReaches rejects a new root key provider while a remote node responds, because only its own machine can
// rewrite its files.
func (c *Cluster) checkRootKeyReaches(planned *layout.Cluster) error {
	if planned.RootKey == c.snapshot().RootKey {
		return nil
	}
	if nodes := c.respondingMachines(context.Background()); nodes != "" {
		return fmt.Errorf("%w: --root-key cannot reach the nodes on other machines: %s. Stop each on its machine, "+
			"repeat this command, and start them again. To give one the new provider, then %s",
			ErrUsage, nodes, view.ReplaceRootKey)
	}
	return nil
}

// restartTimeout limits the wait for remote nodes to restart with new settings.
const restartTimeout = 20 * time.Second

// awaitRemoteSettings sends the cluster's files to the remote nodes that respond, and waits for those that must
// restart. It warns of any that have not.
func (c *Cluster) awaitRemoteSettings(ctx context.Context) {
	if len(c.snapshot().LocalNodes()) == len(c.snapshot().Nodes()) {
		return
	}
	files, err := c.Dir.Shared()
	if err != nil { // the supervisor tries again
		return
	}
	_ = c.pollMachines(func(name string) error { return c.syncRemote(ctx, name, files.Digest()) })
	var restarting []string
	for name, s := range c.remoteStatuses(ctx) {
		if s.OldSettings {
			restarting = append(restarting, name)
		}
	}
	if len(restarting) == 0 {
		return
	}

	slices.Sort(restarting)
	c.Note("waiting for %s to restart with the new settings", strings.Join(restarting, ", "))
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	for backoff := client.NewBackoff(); len(restarting) > 0; {
		if backoff.Wait(ctx) != nil {
			c.Note("warning: %s may still have the old settings: see `meridian status`", strings.Join(restarting, ", "))
			return
		}
		statuses := c.remoteStatuses(ctx)
		restarting = slices.DeleteFunc(restarting, func(name string) bool {
			return statuses[name].Ready && !statuses[name].OldSettings
		})
	}
}
