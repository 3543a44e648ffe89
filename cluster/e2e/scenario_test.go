package e2e

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/sizetest"
)

// TestScenarios runs library scenarios against real processes. `make scenarios` runs them all.
// Otherwise it runs the scenario that pauses a process, which cannot be simulated.
func TestScenarios(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := start(t, regions(), nodes)
	names := []string{"the-primary-stands-still"}
	if sizetest.IsLong(t) {
		var all []struct{ Name string }
		ok(t, json.Unmarshal([]byte(c.do(t, "scenario", "list", "-o", "json")), &all))
		names = nil
		for _, s := range all {
			names = append(names, s.Name)
		}
	}
	var table strings.Builder
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			c := c
			// A custom key store outlives its scenario, and its name and proxy must be unique.
			if strings.Contains(c.do(t, "scenario", "show", name), "CreateCustomKeyStore") {
				c = start(t, regions(), nodes)
			}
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
