package cli

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/term"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// ensurePassphrase prompts for the root key passphrase if the cluster in dir, or the requested
// --root-key provider, needs one.
func (a *app) ensurePassphrase(dir, requested string) error {
	if stored := storedRootKey(dir); stored == "passphrase" {
		return a.promptPassphrase(stored, existingPassphrase)
	}
	return a.promptPassphrase(requested, newPassphrase)
}

// storedRootKey returns the root key provider of the cluster in dir, or "" if there is none.
// An empty dir stands for a server in memory, not for the working directory.
func storedRootKey(dir string) string {
	if dir == "" {
		return ""
	}
	file, err := layout.ReadCluster(layout.Dir(dir))
	if err != nil {
		return ""
	}
	return file.RootKey
}

// Values for the isNew argument of promptPassphrase. No file can reveal a typing error in a new passphrase, so it is
// asked for twice.
const (
	existingPassphrase = false
	newPassphrase      = true
)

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
	given, err := prompt("Root key passphrase: ")
	if err == nil && isNew {
		var again string
		if again, err = prompt("Confirm passphrase: "); err == nil && again != given {
			err = errors.New("the passphrases do not match")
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
