package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/internal/view/waitcause"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/clusterflags"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/keyengine/identity"
)

func (a *app) identityCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "identity",
		Short: "Validate or reload the identity file (accounts, access keys, policies)",
		Long: `Validates an identity file or loads one into the running nodes. The identity file defines the
accounts, users, roles, access keys and IAM policies.`,
		Example: `  meridian identity check identity.yaml
  meridian identity reload identity.yaml`,
		Args: exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(a.identityCheck(), a.identityReload())
	return cmd
}

func (a *app) identityCheck() *cobra.Command {
	return a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "check FILE",
		Short: "Validate an identity file",
		Long: `Reports the errors in an identity file with their line numbers, without changing the cluster.
Exits with code 1 if the file is invalid.`,
		Example: `  meridian identity check identity.yaml`,
		Args:    exactly(1),
		RunE: func(_ *cobra.Command, args []string) error {
			d, _, err := a.parseIdentity(args[0])
			if err != nil {
				return err
			}
			accounts, users, roles, keys := d.Counts()
			text := escape.Sprintf("%s is valid: %s, %s, %s, %s\n", args[0],
				view.Count(accounts, "account"), view.Count(users, "user"),
				view.Count(roles, "role"), view.Count(keys, "access key"))
			return a.show(map[string]any{
				"accounts":   accounts,
				"users":      users,
				"roles":      roles,
				"accessKeys": keys,
				"digest":     d.Digest(),
			}, text)
		},
	})
}

func (a *app) identityReload() *cobra.Command {
	return a.declare(traits{wait: waitInCluster(waitcause.Response)}, &cobra.Command{
		Use:   "reload [FILE]",
		Short: "Load an identity file into the running nodes",
		Long: `Loads an identity file into every running node and copies it to the data directory. Without
FILE, rereads the most recently used file, and keeps what "meridian share" has changed. With FILE,
that file's shares replace all others. An invalid file changes nothing.

Nodes also reload identity.yaml in the data directory within a second of any change.`,
		Example: `  meridian identity reload
  meridian identity reload identity.yaml`,
		Args: argsBetween(0, 1),
		RunE: with(a.open, func(ctx context.Context, c *operate.Cluster, args []string) error {
			path, err := c.IdentitySource()
			if len(args) > 0 {
				path, err = args[0], nil
			}
			if err != nil {
				return err
			}
			_, text, err := a.parseIdentity(path)
			if err != nil {
				return err
			}
			results, err := c.ReloadIdentity(ctx, &operate.Identity{Path: path, Text: text, KeepShares: len(args) == 0})
			if results == nil && err != nil {
				return err
			}
			table := view.Table(func(row func(string, ...any)) {
				for _, s := range results {
					row("%s\t%.12s\t%s", s.Node, s.Digest, s.Error)
				}
			})
			return errors.Join(err, a.show(results, table))
		}),
	})
}

// parseIdentity is like [clusterflags.ParseIdentity], but also prints the file's warnings.
func (a *app) parseIdentity(path string) (*identity.Directory, []byte, error) {
	d, text, err := clusterflags.ParseIdentity(path)
	for _, warning := range d.Warnings() {
		a.note("%s", escape.Sprintf("warning: %s: %s", path, warning))
	}
	return d, text, err
}
