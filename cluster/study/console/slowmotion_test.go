package console

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestSlowMotionLeavesOtherDelays(t *testing.T) {
	var h http.Handler
	var dir layout.Dir
	keepHandler := func(ctx context.Context, d layout.Dir, program process.Program) http.Handler {
		dir = d
		h = New(ctx, d, program)
		return h
	}
	w, err := live.InProcess(t.Context(), live.Options{Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 3, Console: keepHandler})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	c, err := client.Open(string(dir), t.Logf)
	if err != nil {
		t.Fatal(err)
	}

	const own = 30 * time.Millisecond
	const slowMotion = "inspect/api/slow-motion?region=us-east-1"
	off, on := []time.Duration{own}, []time.Duration{own, slowMotionDelay}
	for _, step := range []struct {
		method, path, body string
		want               []time.Duration
	}{
		{"POST", "act", `{"do": "delay", "at": ["us-east-1", "us-east-1"], "latency": "30ms"}`, off},
		{"POST", slowMotion, "", on},
		{"DELETE", slowMotion, "", off},
		{"POST", slowMotion, "", on},
		{"GET", "lessons", "", on},
		{"POST", "play?name=one-replicate-key", "", off},
		{"POST", "leave", "", on},
	} {
		w := serve(h, request(step.method, host, Path+step.path, step.body, CSRFHeader, "1"))
		if w.Code != http.StatusOK {
			t.Fatalf("%s %s: response = %d %s", step.method, step.path, w.Code, w.Body)
		}
		faults, err := c.Faults()
		if err != nil {
			t.Fatal(err)
		}
		var got []time.Duration
		for _, f := range faults {
			got = append(got, f.Latency)
		}
		if !slices.Equal(got, step.want) {
			t.Errorf("delays after %s %s = %v, want %v", step.method, step.path, got, step.want)
		}
	}
}
