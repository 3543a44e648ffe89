package cli

import (
	"fmt"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// typeAtTerminal makes standard input a pseudoterminal at which text was typed.
func typeAtTerminal(t *testing.T, text string) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("needs a pseudoterminal: %v", err)
	}
	t.Cleanup(func() { keyboard.Close() })
	if err := unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	number, err := unix.IoctlGetUint32(int(keyboard.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	stdin := os.Stdin
	os.Stdin = terminal
	t.Cleanup(func() {
		os.Stdin = stdin
		terminal.Close()
	})
	if _, err := keyboard.WriteString(text); err != nil {
		t.Fatal(err)
	}
}

func TestFirstPassphraseOfExistingClusterIsConfirmed(t *testing.T) {
	t.Setenv(rootlock.PassphraseVariable, "")
	dir := t.TempDir()
	if _, err := operate.Prepare(dir, operate.Options{Nodes: 1, AnyPort: true}, process.Program{}, t.Logf); err != nil {
		t.Fatal(err)
	}
	typeAtTerminal(t, "the rihgt passphrase\nthe right passphrase\n")
	a := &app{env: os.Getenv, err: io.Discard}
	if err := a.ensurePassphrase(dir, "passphrase"); err == nil || err.Error() != "the passphrases do not match" {
		t.Errorf("got %v, want a mismatch", err)
	}
}
