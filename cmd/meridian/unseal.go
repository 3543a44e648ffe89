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
		RunE: with(a.part, func(ctx context.Context, from *client.Client, args []string) error {
			c := &cluster.Cluster{Dir: from.Dir, File: from.File, Note: from.Note}
			names, err := c.File.Here(), error(nil)
			if client.Whole(c.Dir) != nil { // only one node is on this machine
				names = c.File.Nodes()
			}
			if len(args) > 0 {
				names, err = from.Resolve(ctx, args[0])
			}
			if err == nil {
				err = a.askPassphrase(c.File.RootKey, false)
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

// needsPassphrase asks for the passphrase of a cluster that is to be started or made, where one is needed.
func (a *app) needsPassphrase(dir, asked string) error {
	file, err := layout.ReadCluster(layout.Dir(dir))
	if err == nil && file.RootKey == "passphrase" {
		if err := a.askPassphrase(file.RootKey, false); err != nil || asked == "" {
			return err
		}
	}
	return a.askPassphrase(asked, err != nil)
}

// askPassphrase asks at the terminal for a passphrase that the environment lacks, and puts it there: for the nodes, too, which this
// process starts. Without a terminal those nodes are sealed.
func (a *app) askPassphrase(rootKey string, isNew bool) error {
	in := int(os.Stdin.Fd())
	if rootKey != "passphrase" || a.env(rootlock.PassphraseVariable) != "" || !term.IsTerminal(in) {
		return nil
	}
	ask := func(what string) (string, error) {
		fmt.Fprint(a.err, what)
		text, err := a.readPassword(in)
		fmt.Fprintln(a.err)
		return string(text), err
	}
	given, err := ask("Passphrase of the root keys: ")
	if err == nil && isNew {
		var again string
		if again, err = ask("The same again: "); err == nil && again != given {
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

// rootKeyFlag is what --root-key says of itself.
func rootKeyFlag() string {
	return "what keeps the nodes' root keys: " + cluster.RootInFile + ", " + rootlock.Forms + " (default " + cluster.RootInFile + ")"
}
