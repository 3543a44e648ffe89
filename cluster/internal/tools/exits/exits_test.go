package exits

import (
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/eventlog/panics"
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
		for _, log := range []string{dir.FrontLog(), dir.SupervisorLog()} {
			if err := os.WriteFile(log, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var got []string
		for _, v := range CheckServices(dir, time.Time{}) {
			got = append(got, v.Violation)
		}
		if !slices.Equal(got, want) {
			t.Errorf("got the violations %q, want %q", got, want)
		}
	}
}
