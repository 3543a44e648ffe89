package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestRaceOutcomes runs the example in docs/scenarios.md on a real cluster, exports its five outcomes
// and reproduces each on that cluster.
func TestRaceOutcomes(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	page, err := os.ReadFile("../../../docs/scenarios.md")
	ok(t, err)
	_, example, _ := strings.Cut(string(page), "<!-- file: race.txt -->\n```\ntitle")
	example, _, _ = strings.Cut(example, "```")
	file, dir := filepath.Join(t.TempDir(), "race.txt"), t.TempDir()
	ok(t, os.WriteFile(file, []byte("title"+example), 0o600))

	c := start(t, regions(), nodes)
	c.do(t, "scenario", "run", file, "--world", "cluster", "--export", dir)
	exported, err := filepath.Glob(filepath.Join(dir, "*.txt"))
	ok(t, err)
	if len(exported) != 5 {
		t.Fatalf("exported %v, want five scenarios", exported)
	}
	for _, outcome := range exported {
		c.do(t, "scenario", "run", outcome, "--world", "cluster")
	}
}
