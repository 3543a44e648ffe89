package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/region/customstore/hsm"
)

// hsms builds `meridian hsm`, which manages simulated CloudHSM clusters.
func (a *app) hsms() *cobra.Command {
	cmd := a.declare(traits{readOnly: true}, &cobra.Command{
		Use:   "hsm",
		Short: "Manage simulated CloudHSM clusters for custom key stores",
		Long: `Lists the simulated CloudHSM clusters, which back custom key stores of type AWS_CLOUDHSM.
Creating a key store or a key requires active HSMs in two Availability Zones; other operations
require one active HSM.`,
		Example: `  meridian hsm create us-east-1
  meridian hsm down us-east-1a
  meridian hsm up us-east-1a`,
		Args: exactly(0),
		RunE: with(a.client, func(_ context.Context, c *client.Client, _ []string) error { return a.showHSMs(c) }),
	})
	cmd.AddCommand(a.createHSMs(), a.switchHSMs("down", true), a.switchHSMs("up", false), a.hsmUser())
	return cmd
}

// hsmState is the JSON output for one CloudHSM cluster. It omits passwords and keys.
type hsmState struct {
	ID      string    `json:"id"`
	Region  string    `json:"region"`
	KMSUser string    `json:"kmsuser"`
	HSMs    []hsm.HSM `json:"hsms"`
}

func (a *app) showHSMs(c *client.Client) error {
	all, err := hsm.List(c.Dir.HSMs())
	if err != nil {
		return err
	}
	states := []hsmState{}
	var text strings.Builder
	for _, c := range all {
		s := hsmState{c.ID, c.Region, c.KMSUser.State(), c.HSMs}
		states = append(states, s)
		fmt.Fprintf(&text, "%s  %s, kmsuser %s\n", s.ID, s.Region, s.KMSUser)
		for _, h := range s.HSMs {
			state := "active"
			if h.Down {
				state = "down"
			}
			fmt.Fprintf(&text, "  %s  %-16s %s\n", h.ID, h.Zone, state)
		}
	}
	if len(all) == 0 && !a.json {
		a.note("no CloudHSM clusters: create one with `meridian hsm create us-east-1`")
	}
	return a.show(states, text.String())
}

func (a *app) createHSMs() *cobra.Command {
	var backupOf, password string
	count := 2
	cmd := &cobra.Command{
		Use:   "create REGION",
		Short: "Create a simulated CloudHSM cluster",
		Long: `Creates a simulated CloudHSM cluster in a Region, with HSMs in different Availability Zones and
a kmsuser account. Prints the AWS CLI command that creates a custom key store for it.`,
		Example: `  meridian hsm create us-east-1
  meridian hsm create us-east-1 --backup-of cluster-abcdefghijk`,
		Args:              exactly(1),
		ValidArgsFunction: a.completeTargets(),
		RunE: with(a.client, func(_ context.Context, c *client.Client, args []string) error {
			if _, ok := c.Layout.Region(args[0]); !ok {
				return fmt.Errorf("%w: the cluster has no Region %q", operate.ErrUsage, args[0])
			}
			if password == "" {
				password = strings.ToLower(rand.Text())
			}
			created, err := hsm.Create(c.Dir.HSMs(), args[0], backupOf, password, count)
			if err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
			}
			anchor := filepath.Join(c.Dir.HSMs(), created.ID+".crt")
			if err := os.WriteFile(anchor, []byte(created.TrustAnchor), 0o644); err != nil {
				return err
			}
			nextCommand := fmt.Sprintf(
				"aws kms create-custom-key-store --region %s --custom-key-store-name %s --cloud-hsm-cluster-id %s \\\n"+
					"  --key-store-password %s --trust-anchor-certificate %s\n",
				created.Region, created.ID, created.ID, shellquote.Join(password), shellquote.Join("file://"+anchor),
			)
			return a.show(map[string]string{
				"id":          created.ID,
				"region":      created.Region,
				"password":    password,
				"trustAnchor": anchor,
			}, nextCommand)
		}),
	}
	cmd.Flags().IntVar(&count, "hsms", count, "number of HSMs")
	cmd.Flags().StringVar(&backupOf, "backup-of", "",
		"clone this CloudHSM cluster and its keys, as if restoring its backup")
	cmd.Flags().StringVar(&password, "password", "", "password for kmsuser, 7 to 32 characters (default: random)")
	return cmd
}

// switchHSMs builds the `hsm down` or `hsm up` subcommand.
func (a *app) switchHSMs(name string, down bool) *cobra.Command {
	short := "Bring HSMs back online"
	if down {
		short = "Take HSMs offline"
	}
	return &cobra.Command{
		Use:   name + " HSM|CLUSTER|ZONE...",
		Short: short,
		Long: short + ". Each argument is an HSM ID (hsm-...), a CloudHSM cluster ID\n" +
			"(cluster-...) or an Availability Zone (us-east-1a).",
		Example: "  meridian hsm " + name + " us-east-1a",
		Args:    cobra.MinimumNArgs(1),
		RunE: with(a.client, func(_ context.Context, c *client.Client, args []string) error {
			all, err := hsm.List(c.Dir.HSMs())
			if err != nil {
				return err
			}
			err = setHSMsDown(c.Dir.HSMs(), all, args, down)
			return errors.Join(err, a.showHSMs(c))
		}),
	}
}

// setHSMsDown takes offline or online every HSM whose ID, cluster ID or zone is among names. It continues
// after an error, and returns an error for each name that matches nothing.
func setHSMsDown(dir string, clusters []*hsm.Cluster, names []string, down bool) error {
	matched := map[string]bool{}
	change := func(c *hsm.Cluster) error {
		for i, h := range c.HSMs {
			for _, name := range []string{c.ID, h.ID, h.Zone} {
				if slices.Contains(names, name) {
					matched[name] = true
					c.HSMs[i].Down = down
				}
			}
		}
		return nil
	}
	var errs []error
	for _, c := range clusters {
		errs = append(errs, hsm.Change(dir, c.ID, change))
	}
	for _, name := range names {
		if !matched[name] {
			errs = append(errs, fmt.Errorf("%w: no HSM, cluster or zone %q found; list them with `meridian hsm`",
				operate.ErrUsage, name))
		}
	}
	return errors.Join(errs...)
}

func (a *app) hsmUser() *cobra.Command {
	var password string
	var remove, loggedIn bool
	cmd := &cobra.Command{
		Use:   "kmsuser CLUSTER",
		Short: "Modify kmsuser, the account that KMS uses in a CloudHSM cluster",
		Long: `Resets the password of kmsuser, which also clears a lockout, or simulates conditions that
prevent KMS from logging in. KMS rotates the password when it connects a custom key store, so
reset the password before re-creating a key store.`,
		Example: `  meridian hsm kmsuser cluster-abcdefghijk --password another-one
  meridian hsm kmsuser cluster-abcdefghijk --logged-in`,
		Args: exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.client()
			if err != nil {
				return err
			}
			err = hsm.Change(c.Dir.HSMs(), args[0], func(one *hsm.Cluster) error {
				if remove {
					one.KMSUser = nil
				}
				if password != "" {
					if err := one.SetPassword(c.Dir.HSMs(), password); err != nil {
						return err
					}
				}
				if cmd.Flags().Changed("logged-in") && one.KMSUser != nil {
					one.KMSUser.LoggedIn = loggedIn
				}
				return nil
			})
			if err != nil {
				return fmt.Errorf("%w: %w", operate.ErrUsage, err)
			}
			return a.showHSMs(c)
		},
	}
	cmd.Flags().StringVar(&password, "password", "", "new password for kmsuser, 7 to 32 characters")
	cmd.Flags().BoolVar(&remove, "remove", false, "delete the kmsuser account")
	cmd.Flags().BoolVar(&loggedIn, "logged-in", false,
		"simulate another client being logged in as kmsuser; --logged-in=false clears it")
	return cmd
}
