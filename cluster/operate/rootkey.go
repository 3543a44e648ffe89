package operate

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// RootInFile is the root key provider that stores each node's root key unencrypted in its
// directory, protected only by file permissions.
const RootInFile = "file"

// applyRootKey returns a function that validates a root key provider and stores it in a cluster
// layout. An empty provider keeps the stored one.
func applyRootKey(provider string) func(*layout.Cluster) error {
	return func(c *layout.Cluster) error {
		switch provider {
		case "":
			return nil
		case RootInFile:
			c.RootKey = ""
			return nil
		}
		if err := rootlock.Check(provider); err != nil {
			return fmt.Errorf("%w: --root-key: %w", ErrUsage, err)
		}
		c.RootKey = provider
		return nil
	}
}

// changeRootKey re-encrypts the local root keys of a stopped cluster with a provider. An empty one changes nothing.
//
// Each file names its own provider, so the same call finishes a change that was interrupted.
func (c *Cluster) changeRootKey(provider string, running func() bool) error {
	before := c.snapshot().RootKey
	if err := c.storeChanges(running, change{"--root-key", applyRootKey(provider)}); err != nil || provider == "" {
		return err
	}
	pending, err := c.Client().UnconvertedRootKeys()
	switch {
	case err != nil:
	case len(pending) == 0 && c.snapshot().RootKey == before:
		return nil
	case running():
		return fmt.Errorf("%w: the root keys of %s still have another provider: stop the cluster with "+
			"`meridian down`, and repeat this command", ErrUsage, strings.Join(pending, ", "))
	default:
		err = c.relockNodes(pending)
	}
	if err != nil {
		undoErr := c.update(func(cluster *layout.Cluster) error {
			cluster.RootKey = before
			return nil
		})
		err = fmt.Errorf("could not change the root key provider; some nodes may already use the new one: %w", err)
		return errors.Join(err, undoErr)
	}
	c.Note("the root key provider is now %s", provider)
	if len(c.snapshot().LocalNodes()) < len(c.snapshot().Nodes()) {
		c.Note("warning: nodes on other machines keep their former root key provider until they are replaced. " +
			"`meridian status` names them")
	}
	return nil
}

// relockNodes encrypts the root keys of the named nodes with the provider in cluster.json.
func (c *Cluster) relockNodes(names []string) error {
	lock, err := datadir.RootLock(c.snapshot())
	if err != nil {
		return err
	}
	for _, name := range names {
		safe, err := rootlock.OpenSafe(context.Background(), c.Dir.Node(name).Ring(), rootlock.SecretsFromEnv())
		if err != nil {
			return err
		}
		if err := safe.Relock(lock); err != nil {
			return err
		}
	}
	return nil
}

// unsealer returns the pipe and state file through which a sealed node receives the secrets that
// decrypt its key ring.
func (c *Cluster) unsealer(name string) rootlock.Unsealer {
	d := c.Dir.Node(name)
	return rootlock.Unsealer{Pipe: d.Unseal(), State: d.Sealed()}
}

// sealed reports whether a node's current process is waiting for `meridian unseal` to supply the
// secrets that decrypt its key ring.
func (c *Cluster) sealed(name string) bool {
	s, waits := c.unsealer(name).Status()
	p, lives := c.node(name).Find()
	return waits && lives && p.PID == s.PID
}

// Unseal sends the secrets to those of the named nodes that are sealed, waits until they accept,
// and returns their names.
func (c *Cluster) Unseal(ctx context.Context, s rootlock.Secrets, names ...string) (opened []string, err error) {
	for _, name := range names {
		switch {
		case c.sealed(name):
			opened = append(opened, name)
		case c.isRemote(name) && client.RequireCoordinator(c.Dir) == nil:
			err = fmt.Errorf("%w: node %s runs on another machine and must be unsealed on that machine", ErrUsage, name)
		}
	}
	if err != nil {
		return nil, err
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, name := range opened {
		g.Go(func() error {
			if err := c.unsealer(name).Send(ctx, s); err != nil {
				return fmt.Errorf("node %s stays sealed: %w", name, err)
			}
			return nil
		})
	}
	return opened, g.Wait()
}
