package cli

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

func (a *app) unseal() *cobra.Command {
	return &cobra.Command{
		Use:   "unseal [NODE|REGION]",
		Short: "Unlock sealed nodes with their passphrase or PIN",
		Long: `Unlocks sealed nodes. A node is sealed if its root key is protected by a passphrase, a key
service or a PKCS#11 token (` + "`up --root-key`" + `) and it could not unwrap that key at startup.

The passphrase comes from ` + rootlock.PassphraseVariable + ` or a prompt, and a PKCS#11 PIN from
` + rootlock.PINVariable + `. The secret is passed through a pipe in the node's directory, never over
the disk, a command line or the network. To unseal a node on another machine, run this command
there with the same --data as ` + "`meridian join`" + `.`,
		Example: `  meridian unseal
  meridian unseal us-east-1/2`,
		Args:              argsBetween(0, 1),
		ValidArgsFunction: a.completeTargets(),
		RunE: with(a.openPartial, func(ctx context.Context, from *client.Client, args []string) error {
			return a.runUnseal(ctx, from, args)
		}),
	}
}

// runUnseal unseals the node or Region in args, or without an argument the nodes on this machine. A
// sealed node is waiting for the secret that decrypts its root key.
func (a *app) runUnseal(ctx context.Context, from *client.Client, args []string) error {
	if _, err := a.findTarget(ctx); errors.Is(err, errAmbiguousTarget) {
		return err
	}
	c := &operate.Cluster{Dir: from.Dir, File: from.Layout, Note: from.Note}
	names := c.File.LocalNodes()
	// On a machine that was added with `meridian join`, the cluster file is a copy that lists this machine's
	// node as remote. So try all nodes: Unseal skips those that are not sealed here.
	createdByJoin := client.RequireCoordinator(c.Dir) != nil // it fails only for such a machine's directory
	if createdByJoin {
		names = c.File.Nodes()
	}
	if len(args) > 0 {
		var err error
		names, err = from.Resolve(ctx, args[0])
		if err != nil {
			return err
		}
	}
	// The prompt puts the passphrase in the environment, where SecretsFromEnv finds it.
	if err := a.promptPassphrase(c.File.RootKey, existingPassphrase); err != nil {
		return err
	}
	opened, err := c.Unseal(ctx, rootlock.SecretsFromEnv(), names...)
	if err != nil {
		return err
	}
	if len(opened) == 0 {
		a.note("no nodes are sealed")
		return nil
	}
	a.note("unsealed %s", strings.Join(opened, ", "))
	return nil
}
