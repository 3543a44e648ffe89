package metrics_test

import (
	"os/exec"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestAlertsFire evaluates the rules against simulated outages with Prometheus's own engine.
func TestAlertsFire(t *testing.T) {
	sizetest.Needs(t, "promtool")
	sizetest.TrackSources(t)
	out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", "testdata/alerts_test.yaml").CombinedOutput()
	if err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}
