package plain

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// TestSkewedClocks merges logs in which each of a's times is earlier than all of b's. b's command must still
// be complete before its effect in a.
func TestSkewedClocks(t *testing.T) {
	merger := timeline.New("a", "b")
	times := map[string]string{"a": "2026-01-01T00:00:00Z", "b": "2026-01-01T00:00:05Z"}
	push := func(region string, seq uint64, operation string, events ...string) {
		for i, event := range events {
			name, data, _ := strings.Cut(event, " ")
			merger.Push(adminapi.Event{
				Region: region, Seq: seq, I: i, Time: times[region], Type: name, Key: "k",
				Data: json.RawMessage(data), Operation: operation, More: i < len(events)-1,
			})
		}
	}
	const record = `"record":{"version":"1.1","writer":"a"}`
	push("a", 6, "ReplicateKey", `ReplicaAdded {"region":"b",`+record+`}`)
	push("b", 4, "ReceiveRecord", "LeavesPassed {}", "ReplicaCreated {"+record+"}", `StatusAdvanced {"sv":1}`, "KeyCreated {}")
	for range 2 { // two commands in one log record
		push("a", 7, "ReceiveStatus", `StatusReceived {"status":{"from":"b","sv":1,"state":"Creating","applied":"1.1"}}`)
	}
	merger.Close("a")
	merger.Close("b")

	var out strings.Builder
	var commands Grouper
	diagram := timeline.NewDiagram(&out, []string{"a", "b"}, timeline.Layout{Width: 100, KeyIDs: true})
	for e, ok := merger.Next(timeline.WaitAll); ok; e, ok = merger.Next(timeline.WaitAll) {
		c := commands.Add(&e)
		if c == nil {
			continue
		}
		if err := diagram.DrawCommand(&c.Heading, c.Events); err != nil {
			t.Fatal(err)
		}
	}
	const want = `             a                                          b
2026-01-01
00:00:00.000 ● #6 ReplicateKey to b (k)                 │
             │ · k ReplicaAdded 1.1 +b                  │
00:00:05.000 ├─────────────────────────────────────────▶● #4 replica is Creating +5s
             │                                          │ · k LeavesPassed
             │                                          │ · k ReplicaCreated 1.1
             │                                          │ · k StatusAdvanced 1
             │                                          │ · k KeyCreated
00:00:00.000 ● #7 receives a report (clocks differ) ◀───┤
             │ · k StatusReceived 1: Creating at 1.1    │
00:00:00.000 ● #7 receives a report (clocks differ) ◀───┤
             │ · k StatusReceived 1: Creating at 1.1    │
`
	if out.String() != want {
		t.Errorf("got:\n%swant:\n%s", &out, want)
	}
}

func TestFlushKeepsIncompleteCommands(t *testing.T) {
	var commands Grouper
	for region, keys := range map[string][]string{"a": {"", "k1"}, "b": {"k1", "k2"}} {
		for _, key := range keys {
			e := timeline.Entry{Event: adminapi.Event{Region: region, Type: "KeyDeleted", Key: key, More: true}}
			if c := commands.Add(&e); c != nil {
				t.Fatalf("a command ended early: %+v", c)
			}
		}
	}
	got := commands.Flush()
	if len(got) != 2 {
		t.Fatalf("got %d commands, want 2", len(got))
	}
	for i, key := range []string{"k1", ""} { // a command that changed two keys names neither
		c := got[i]
		if len(c.Events) != 2 {
			t.Errorf("command %d: events = %+v, want exactly 2", i, c.Events)
		}
		if c.Heading.Key != key {
			t.Errorf("command %d: key of the heading = %q, want %q", i, c.Heading.Key, key)
		}
		if c.Heading.Text != "key is deleted" {
			t.Errorf("command %d: heading = %q, want %q", i, c.Heading.Text, "key is deleted")
		}
		if c.Heading.More {
			t.Errorf("command %d: More = true, want false", i)
		}
	}
}

// TestRecoveryForgetsLostChanges replays a followed log, in which LifeBegun reuses the number of a lost record.
func TestRecoveryForgetsLostChanges(t *testing.T) {
	var commands Grouper
	for _, step := range []struct {
		seq                   uint64
		operation, event, key string
		want                  string
	}{
		{1, "EnableKey", "KeyEnabled", "kept", "now Enabled"},
		{2, "UpdatePrimaryRegion", "HandoffBegun", "moved", "now Updating"},
		{3, "DisableKey", "KeyDisabled", "disabled", "now Disabled"},
		{2, "", "LifeBegun", "", ""},
		{3, "DisableKey", "KeyDisabled", "disabled", "now Disabled"},
		{4, "DisableKey", "KeyDisabled", "moved", "now Disabled"},
		{5, "EnableKey", "KeyEnabled", "moved", "now Enabled"},
		{6, "EnableKey", "KeyEnabled", "kept", ""},
	} {
		e := adminapi.Event{Region: "a", Seq: step.seq, Operation: step.operation, Type: step.event, Key: step.key}
		if got := commands.Add(&timeline.Entry{Event: e}).Heading.Outcome; got != step.want {
			t.Errorf("#%d %s of %q: outcome = %q, want %q", step.seq, step.event, step.key, got, step.want)
		}
	}
}
