package operate

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// TokenVariable is the environment variable with a reusable join token, which the supervisor
// accepts for as long as it runs.
const TokenVariable = "MERIDIAN_JOIN_TOKEN"

// JoinPort is added to the cluster's API port to get the port on which the supervisor process
// accepts join requests from other machines.
const JoinPort = layout.InternalOffset

// remotePollInterval is how often the supervisor checks remote nodes for outdated files.
const remotePollInterval = 500 * time.Millisecond

// runRemoteSync serves join requests and keeps the shared configuration files of remote nodes up to
// date, until ctx is canceled.
func (c *Cluster) runRemoteSync(ctx context.Context) {
	if stop := c.acceptJoins(ctx); stop != nil {
		defer stop(ctx)
	}
	displaced := false
	for wake.Sleep(ctx, remotePollInterval) == nil {
		current := c.reloaded()
		files, err := c.Dir.Shared()
		if err != nil {
			continue // a concurrent writer; retry at the next poll
		}
		digest := files.Digest()
		err = current.pollMachines(func(name string) error { return current.syncRemote(ctx, name, digest) })
		if err != nil && !displaced {
			c.Note("warning: %v", err)
		}
		displaced = err != nil
	}
}

// claimMachines returns an error if a remote node follows another coordinator. It waits out the lease of one that has
// just stopped.
func (c *Cluster) claimMachines(ctx context.Context) error {
	deadline := time.Now().Add(adminapi.CoordinatorLease)
	for {
		isLast := time.Now().After(deadline)
		err := c.pollMachines(func(name string) error {
			_, _, err := c.queryShared(ctx, name)
			return err
		})
		if err == nil || isLast {
			return err
		}
		if err := wake.Sleep(ctx, remotePollInterval); err != nil {
			return err
		}
	}
}

// pollMachines calls poll for all remote nodes in parallel. It returns an error only if one follows another
// coordinator. Other failures are ordinary, because a machine may be off.
func (c *Cluster) pollMachines(poll func(name string) error) error {
	var g errgroup.Group
	for _, name := range c.snapshot().Nodes() {
		if !c.isRemote(name) {
			continue
		}
		g.Go(func() error {
			err := poll(name)
			if !adminapi.FollowsOther(err) {
				return nil
			}
			return fmt.Errorf("node %s: %w. One of the two has a copy of the other's data directory. "+
				"Stop that coordinator, or run the copy where it cannot reach the machines", name, err)
		})
	}
	return g.Wait()
}

// coordinatorID identifies this coordinator to remote nodes. The supervisor and all commands have the same. A copy of
// the directory has another mark, and a clone of the whole machine has another boot ID.
func (c *Cluster) coordinatorID() string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(backup.Mark(c.Dir)+process.BootID())))
}

// acceptJoins starts serving join requests that present the token in TokenVariable. It returns nil if
// the variable is unset or, after logging the reason, if the server cannot start.
func (c *Cluster) acceptJoins(ctx context.Context) (stop func(context.Context)) {
	text := os.Getenv(TokenVariable)
	if text == "" {
		return nil
	}
	token, err := trust.ParseToken(text)
	if err != nil {
		c.Note("joining is disabled: invalid %s: %v", TokenVariable, err)
		return nil
	}
	stop, err = c.membership().ServeJoins(token, func(req membership.JoinRequest) (membership.JoinResponse, error) {
		return c.reloaded().membership().HandleJoin(ctx, req)
	})
	if err != nil {
		c.Note("joining is disabled: %v", err)
		return nil
	}
	c.Note("accepting machines with the token in %s at %s", TokenVariable, token.Addr)
	return stop
}

// reloaded returns a new handle with the current cluster.json, for use by one goroutine. If the
// file cannot be read, the handle keeps c's copy.
func (c *Cluster) reloaded() *Cluster {
	own := &Cluster{Dir: c.Dir, File: c.snapshot(), Program: c.Program, Note: c.Note}
	if file, err := layout.ReadCluster(c.Dir); err == nil {
		own.File = file
	}
	return own
}

// syncRemote sends the shared configuration files to a remote node, unless those on its disk have this digest.
// What this supervisor has sent proves nothing: another coordinator may have had the node's lease since.
func (c *Cluster) syncRemote(ctx context.Context, name, digest string) error {
	node, stored, err := c.queryShared(ctx, name)
	// A node that responds with an error cannot read its files, and gets them anyway.
	responded := err == nil || errors.As(err, new(*adminapi.ResponseError))
	if !responded || adminapi.FollowsOther(err) || stored == digest {
		return err
	}
	return c.sendShared(ctx, node)
}

// queryShared connects to a remote node, and returns the digest of its shared configuration files.
func (c *Cluster) queryShared(ctx context.Context, name string) (node *adminapi.Client, digest string, err error) {
	node, err = adminapi.Connect(c.Program.Network, c.Dir, name)
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	digest, err = node.SharedDigest(ctx, c.coordinatorID())
	return node, digest, err
}

// sendShared sends the shared configuration files to a remote node. It reads them last, so that it does not undo
// what a command has just sent.
func (c *Cluster) sendShared(ctx context.Context, node *adminapi.Client) error {
	files, err := c.Dir.Shared()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	return node.SetShared(ctx, c.coordinatorID(), files)
}

// connectSynced connects to a node that is about to reload its configuration. A remote node is
// first sent the current shared files.
func (c *Cluster) connectSynced(ctx context.Context, name string) (*adminapi.Client, error) {
	node, err := adminapi.Connect(c.Program.Network, c.Dir, name)
	if err != nil {
		return nil, err
	}
	if c.isRemote(name) {
		err = c.sendShared(ctx, node)
	}
	return node, err
}
