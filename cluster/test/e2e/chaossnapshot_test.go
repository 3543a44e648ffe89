package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestChaosSeedChoosesShortRaftLog(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	for seed, want := range map[string]bool{"7": true, "8": false} {
		cmd, temp := startChaos(t, "0s clock advance 1s",
			"--for=5m", "--regions", east, "--nodes=1", "--pace=10ms", "--seed", seed)
		dirs, _ := filepath.Glob(filepath.Join(temp, "*", "cluster"))
		if len(dirs) != 1 {
			t.Fatalf("got the clusters %q, want one", dirs)
		}
		if _, got := layout.ShortLogEntries(dirs[0]); got != want {
			t.Fatalf("seed %s has a short Raft log: %t, want %t", seed, got, want)
		}
		if want {
			kmstest.Eventually(t, "the node compacts its Raft log", func() error {
				log, err := os.ReadFile(filepath.Join(dirs[0], east, "1", "log"))
				if err == nil && !strings.Contains(string(log), "compacting logs") {
					return errors.New("it has not yet")
				}
				return err
			})
		}
		ok(t, cmd.Process.Kill())
		_ = cmd.Wait() // reports the kill
		awaitEmpty(t, temp)
	}
}
