package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/rootlock"
)

func (a *app) unseal() *cobra.Command {
	return &cobra.Command{
		Use:   "unseal [NODE|REGION]",
		Short: "Give sealed nodes the secret that opens their root keys",
		Long: `Asks for the passphrase, or takes it from ` + rootlock.PassphraseVariable + `, and gives it to the nodes that are sealed: those whose root key is kept by a
passphrase, a key service or a PKCS#11 token (` + "`up --root-key`" + `), and that could not open it when they started.

The secret goes through a pipe in the node's folder. It is on no disk, no command line and no network, so a node on another machine is
unsealed there, with --data as for ` + "`meridian join`" + `. The PIN of a PKCS#11 token is taken from
` + rootlock.PINVariable + `.`,
		Example: `  meridian unseal
  meridian unseal us-east-1/2`,
		Args:              between(0, 1),
		ValidArgsFunction: a.targets(false),
		RunE: with(a.openPartial, func(ctx context.Context, from *client.Client, args []string) error {
			c := &cluster.Cluster{Dir: from.Dir, File: from.File, Note: from.Note}
			names, err := c.File.Here(), error(nil)
			if client.Whole(c.Dir) != nil { // a joined machine, whose directory holds only its own node
				names = c.File.Nodes()
			}
			if len(args) > 0 {
				names, err = from.Resolve(ctx, args[0])
			}
			if err == nil {
				err = a.promptPassphrase(c.File.RootKey, false)
			}
			if err != nil {
				return err
			}
			opened, err := c.Unseal(ctx, rootlock.Given(), names...)
			if err != nil {
				return err
			}
			if len(opened) == 0 {
				a.note("no node is sealed")
				return nil
			}
			a.note("unsealed %s", strings.Join(opened, ", "))
			return nil
		}),
	}
}
