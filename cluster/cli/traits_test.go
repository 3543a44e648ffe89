package cli

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func TestCommandWithoutTraitsIsSafe(t *testing.T) {
	a := &app{out: io.Discard, err: io.Discard, env: func(string) string { return "" }}
	root := a.root()
	status, _, err := root.Find([]string{"status"})
	kmstest.OK(t, err)
	for _, parent := range []*cobra.Command{root, status} {
		parent.AddCommand(&cobra.Command{Use: "new", Run: func(*cobra.Command, []string) {}})
	}
	run := func(line string) error {
		_, err := a.execute(t.Context(), root, strings.Fields(line))
		return err
	}

	for line, want := range map[string]bool{"new": true, "status new": true, "status --data " + t.TempDir(): false} {
		a.changes = !want
		_ = run(line) // status finds no cluster
		if a.changes != want {
			t.Errorf("%s: changes = %t, want %t", line, a.changes, want)
		}
	}
	err = run("new --endpoint http://127.0.0.1:1")
	if !errors.Is(err, operate.ErrUsage) || !strings.Contains(err.Error(), "does not work over HTTP") {
		t.Errorf("new --endpoint returned %v, want a usage error about HTTP", err)
	}
}
