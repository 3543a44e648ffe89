package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/region/layout"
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

// ensurePassphrase prompts for the root key passphrase if the cluster in dir, or the requested
// --root-key provider, needs one.
func (a *app) ensurePassphrase(dir, requested string) error {
	file, err := layout.ReadCluster(layout.Dir(dir))
	if err == nil && file.RootKey == "passphrase" {
		if err := a.promptPassphrase(file.RootKey, false); err != nil || requested == "" {
			return err
		}
	}
	return a.promptPassphrase(requested, err != nil)
}

// promptPassphrase prompts for the root key passphrase unless it is already in the environment, and
// exports it so that child node processes inherit it. Without a terminal it does nothing, and those
// nodes start sealed.
func (a *app) promptPassphrase(rootKey string, isNew bool) error {
	in := int(os.Stdin.Fd())
	if rootKey != "passphrase" || a.env(rootlock.PassphraseVariable) != "" || !term.IsTerminal(in) {
		return nil
	}
	prompt := func(label string) (string, error) {
		fmt.Fprint(a.err, label)
		text, err := a.readPassword(in)
		fmt.Fprintln(a.err)
		return string(text), err
	}
	given, err := prompt("Passphrase of the root keys: ")
	if err == nil && isNew {
		var again string
		if again, err = prompt("The same again: "); err == nil && again != given {
			err = errors.New("the two passphrases differ")
		}
	}
	if err != nil {
		return err
	}
	return os.Setenv(rootlock.PassphraseVariable, given)
}

// readPassword reads a line from a terminal without echo. A signal does not end the read, so
// readPassword then abandons it and turns echo back on.
func (a *app) readPassword(terminal int) (text []byte, err error) {
	state, err := term.GetState(terminal)
	if err != nil {
		return nil, err
	}
	var line []byte
	done := make(chan error, 1)
	go func() {
		var err error
		line, err = term.ReadPassword(terminal)
		done <- err
	}()
	select {
	case err := <-done:
		return line, err
	case <-a.signalled:
		return nil, errors.Join(context.Canceled, term.Restore(terminal, state))
	}
}

// rootKeyUsage returns the help text of --root-key.
func rootKeyUsage() string {
	return "what keeps the nodes' root keys: " + cluster.RootInFile + ", " + rootlock.Forms + " (default " + cluster.RootInFile + ")"
}
