package operate

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication/relay"
)

func TestParseSpan(t *testing.T) {
	day := 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"30d": 30 * day, "1h30m": 90 * time.Minute, "7d12h": 7*day + 12*time.Hour, "45m": 45 * time.Minute, "1s": time.Second,
		"0d1s": time.Second, "1.5h": 90 * time.Minute, "1.5d": 36 * time.Hour, "36600d": 36600 * day,
	} {
		if got, err := ParseSpan(text); err != nil || got != want {
			t.Errorf("ParseSpan(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", "30", "d", "0d", "0s", "-1d", "+1d", "1d-1h", "1d+1h", "1 d", "1w", "1d1d", "0x10d", "1e3d", "1.5s", "36601d",
		"36600d1s", "99999999999999999999d", "106751d", "9223372036s", strings.Repeat("9", 400) + "h",
	} {
		if got, err := ParseSpan(text); !errors.Is(err, ErrUsage) {
			t.Errorf("%q is %v, %v", text, got, err)
		}
	}
}

func FuzzParseSpan(f *testing.F) {
	for _, text := range []string{"30d", "1h30m", "7d12h", "1.5h", "d", "-1d", "99999999999999999999d"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseSpan(text)
		if err != nil {
			return
		}
		if d <= 0 || d%time.Second != 0 || d > maxOffset*time.Second {
			t.Fatalf("%q is %v", text, d)
		}
		again, err := ParseSpan(view.FormatSeconds(int64(d / time.Second)))
		if err != nil || again != d {
			t.Fatalf("%q is %v, and %v when it is written down: %v", text, d, again, err)
		}
	})
}

func TestNextOffset(t *testing.T) {
	const now, target = 1_767_225_600_000, 100_000
	clock := func(offset int64, next ...int64) adminapi.Clock {
		k := adminapi.Clock{TimeMillis: now, OffsetMillis: offset}
		for _, n := range next {
			k.Next = &adminapi.Due{AtMillis: now + n}
		}
		return k
	}
	for _, tc := range []struct {
		name   string
		clocks []adminapi.Clock
		want   int64
	}{
		{"nothing waits", []adminapi.Clock{clock(0), clock(5000)}, target},
		{"no Region", nil, target},
		{"after the target", []adminapi.Clock{clock(0, 100_001)}, target},
		{"at the target", []adminapi.Clock{clock(0, 100_000)}, target},
		{"the first of two", []adminapi.Clock{clock(0, 70_000), clock(0, 30_000)}, 30_000},
		{"in whole seconds, never too early", []adminapi.Clock{clock(0, 30_001)}, 31_000},
		{"from the offset that it has", []adminapi.Clock{clock(40_000, 30_000)}, 70_000},
		{"Regions at different offsets", []adminapi.Clock{clock(0, 10_000), clock(40_000, 10_000)}, 10_000},
	} {
		if got := nextOffset(tc.clocks, target); got != tc.want {
			t.Errorf("%s: %d, want %d", tc.name, got, tc.want)
		}
	}
}

// TestPendingWork checks that AdvanceClock waits only for work that can make progress.
func TestPendingWork(t *testing.T) {
	pending := func(from, to string, up bool) relay.Lag {
		return relay.Lag{From: from, To: to, LinkUp: up, PendingKeys: 2}
	}
	at := func(name string, overdue bool, unreachable error, lags ...relay.Lag) *regionClock {
		report := &relay.Backlog{PendingAll: true, Links: append(lags, relay.Lag{To: "sa-east-1"})}
		if overdue {
			report.Pending = append(report.Pending, relay.PendingKey{})
		}
		for _, l := range lags {
			for i := range l.PendingKeys {
				report.Pending = append(report.Pending, relay.PendingKey{To: l.To, Idle: i < l.DelayedKeys})
			}
		}
		return &regionClock{region: &layout.Region{Name: name}, err: unreachable, report: report}
	}
	delayed := relay.Lag{To: "eu-west-1", LinkUp: true, PendingKeys: 1, DelayedKeys: 1}
	unreachable := errors.New("no leader")
	for _, tc := range []struct {
		name   string
		places []*regionClock
		want   string
	}{
		{"all is done", []*regionClock{at("us-east-1", false, nil, relay.Lag{LinkUp: true})}, ""},
		{"no report", []*regionClock{{region: &layout.Region{Name: "us-east-1"}}}, "us-east-1 has not reported"},
		{"a delayed update", []*regionClock{at("us-east-1", false, nil, delayed)}, ""},
		{"due work", []*regionClock{at("us-east-1", true, nil)}, "us-east-1 has overdue scheduled work"},
		{"a link that is up", []*regionClock{at("us-east-1", false, nil, pending("us-east-1", "eu-west-1", true))}, "us-east-1 has 2 keys waiting to replicate to eu-west-1"},
		{"a link that is down", []*regionClock{at("us-east-1", false, nil, pending("us-east-1", "eu-west-1", false))}, ""},
		{"pending updates from an unreachable Region", []*regionClock{at("us-east-1", true, unreachable, pending("us-east-1", "eu-west-1", true))}, ""},
		{
			"pending updates to an unreachable Region",
			[]*regionClock{at("us-east-1", false, nil, pending("us-east-1", "eu-west-1", true)), at("eu-west-1", false, unreachable)},
			"",
		},
	} {
		if got := describePending((&clockStepper{regions: tc.places, started: true}).round()); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
	starting := &clockStepper{regions: []*regionClock{at("us-east-1", false, nil, pending("us-east-1", "eu-west-1", false))}}
	if describePending(starting.round()) == "" {
		t.Error("a link that is still starting up was not waited for")
	}
}
