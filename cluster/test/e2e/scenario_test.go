package e2e

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestScenarios runs library scenarios against real processes. `make soak PART=scenarios` runs them all.
// Otherwise it runs the scenario that pauses a process, which cannot be simulated.
func TestScenarios(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := start(t, regions(), nodes)
	names := []string{"the-primary-stands-still"}
	if sizetest.IsLong(t) {
		all, err := scenario.Library()
		ok(t, err)
		names = nil
		for _, s := range all {
			names = append(names, s.Name)
		}
	}
	var table strings.Builder
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			out, err := c.run("scenario", "run", name, "--world", "cluster", "--fencing")
			lines := strings.Split(strings.TrimSpace(out), "\n")
			last := lines[len(lines)-1]
			table.WriteString(name + ": " + last + "\n")
			if strings.HasPrefix(last, "skipped: ") {
				t.Skip(last)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	t.Log("on real processes:\n" + table.String())
}
