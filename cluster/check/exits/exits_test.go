package exits

import (
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
	"github.com/meridian-kms/meridian/internal/panics"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestCheckServices(t *testing.T) {
	var recovered strings.Builder
	slog.New(slog.NewJSONHandler(&recovered, nil)).Error("HTTP handler panicked", panics.Details("oops"))
	for text, want := range map[string][]string{
		"panic: oops\n": {
			"the gateway stopped by itself: panic: oops", "the supervisor stopped by itself: panic: oops",
		},
		recovered.String(): {
			"the gateway recovered from a panic: oops", "the supervisor recovered from a panic: oops",
		},
		"meridian: the port is in use\n": nil,
	} {
		dir := layout.Dir(t.TempDir())
		for _, log := range []string{dir.GatewayLog(), dir.SupervisorLog()} {
			if err := os.WriteFile(log, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		for _, v := range slices.Concat(CheckServices(dir, time.Time{})) {
			got = append(got, v.Violation)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the violations %q, want %q", got, want)
		}
	}
}

// The supervisor of `up --detach --exit-with` appends to the log without a start marker.
func TestRunningSupervisorHasNotCrashed(t *testing.T) {
	const marker = nodelog.StartMarker + "2030-01-01T00:00:01Z; last output 2030-01-01T00:00:00Z\n"
	const note = "node us-east-1/1 (process 7) exited with code 137\n"
	for text, want := range map[string]int{
		"SIGABRT: abort\n" + note:   0,
		"SIGABRT: abort\n" + marker: 1, // its predecessor has
	} {
		dir := layout.Dir(t.TempDir())
		supervisor := process.Supervisor(dir)
		if err := supervisor.Claim(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = supervisor.Release() })
		if err := os.WriteFile(dir.SupervisorLog(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, _ := CheckServices(dir, time.Time{}); len(got) != want {
			t.Errorf("the log %q gives the verdicts %v, want %d", text, got, want)
		}
	}
}
