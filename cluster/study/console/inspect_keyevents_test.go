package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestKeyIndexHasOnlyThatKey(t *testing.T) {
	var dir string
	noteDir := func(ctx context.Context, d layout.Dir, program process.Program) http.Handler {
		dir = string(d)
		return New(ctx, d, program)
	}
	w, err := live.InProcess(t.Context(), live.Options{Regions: []string{"us-east-1"}, Console: noteDir})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = w.Close() })
	run := func(steps string) scenario.Report {
		t.Helper()
		s, err := scenario.Parse("test", "title t\nregions us-east-1\n"+steps)
		if err != nil {
			t.Fatal(err)
		}
		return scenario.Run(t.Context(), s, w, t.Output(), scenario.Options{})
	}
	key := run("repeat 5\nin us-east-1 CreateKey\nend").Created[2]
	c, err := client.Open(dir, func(string, ...any) {})
	if err != nil {
		t.Fatal(err)
	}

	caches := eventCaches{all: eventCache{window: indexedRecords}}
	r := inspectRequest{Request: new(http.Request).WithContext(t.Context()), query: url.Values{"key": {key}}, cluster: c}
	for _, want := range []string{"CreateKey", "DisableKey"} {
		if _, err := caches.serve((*eventCache).listEvents)(r); err != nil {
			t.Fatal(err)
		}
		events := caches.byKey[key].index.events
		for _, e := range events {
			if e.Key != key {
				t.Errorf("the key's index has %s of %q", e.Type, e.Key)
			}
		}
		if got := events[len(events)-1].Operation; got != want {
			t.Errorf("the last event is of %s, want %s", got, want)
		}
		run(fmt.Sprintf("in us-east-1 DisableKey KeyId=%s", key))
	}
	if caches.all.index != nil {
		t.Error("one key's history has indexed all events")
	}
}
