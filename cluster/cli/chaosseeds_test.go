package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/evidence"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/operate"
)

func TestSearchOfRealSeeds(t *testing.T) {
	for _, tt := range []struct {
		runs     string // the outcome of each seed, which takes a minute
		flags    simulateFlags
		next     uint64
		problems int
		want     error
	}{
		{"ok ok ok", simulateFlags{}, 3, 0, nil},
		{"ok ok ok", simulateFlags{stopAfter: 2 * time.Minute}, 2, 0, nil},
		{"ok violated ok", simulateFlags{}, 2, 1, errReported},
		{"undecided ok", simulateFlags{}, 1, 1, operate.ErrUnknown},
		{"broken ok", simulateFlags{}, 1, 1, operate.ErrUnknown},
		{"broken undecided violated ok", simulateFlags{keepGoing: true}, 4, 3, errReported},
		{"ok interrupted ok", simulateFlags{keepGoing: true}, 1, 0, operate.ErrUnknown},
		{"interrupted,violated ok", simulateFlags{keepGoing: true}, 1, 1, errReported},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			runs := strings.Fields(tt.runs)
			play := func(_ context.Context, c *chaosFlags) (*chaos.Report, *evidence.Files, error) {
				time.Sleep(time.Minute)
				report := &chaos.Report{Seed: c.Seed, Faults: []chaos.Applied{{Fault: chaos.Fault{Kind: chaos.Kill}}}}
				for event := range strings.SplitSeq(runs[c.Seed], ",") {
					switch event {
					case "broken":
						return nil, nil, errors.New("no cluster")
					case "violated":
						report.Verdicts = []clients.Verdict{{Violation: "lost write"}}
					case "undecided":
						report.Verdicts = []clients.Verdict{{Undecided: "timeout"}}
					case "interrupted":
						report.Stopped = "1s"
						interrupt()
					}
				}
				return report, nil, nil
			}

			var out bytes.Buffer
			a := &app{out: &out, err: io.Discard, json: true}
			tt.flags.seeds = len(runs)
			junitPath := filepath.Join(t.TempDir(), "chaos.xml")
			err := a.searchRealSeeds(ctx, &chaosFlags{simulation: tt.flags, junit: junitPath}, play)
			sameExitCode := errors.Is(err, operate.ErrUnknown) == errors.Is(tt.want, operate.ErrUnknown)
			if !errors.Is(err, tt.want) || !sameExitCode {
				t.Errorf("%s: got error %v, want %v", tt.runs, err, tt.want)
			}
			var got seedSearch
			if err := json.Unmarshal(out.Bytes(), &got); err != nil {
				t.Fatal(err)
			}
			if got.Next != tt.next {
				t.Errorf("%s: the next seed is %d, want %d", tt.runs, got.Next, tt.next)
			}
			if len(got.Problems) != tt.problems {
				t.Errorf("%s: got problems %v, want %d", tt.runs, got.Problems, tt.problems)
			}
			verdict := map[error]string{nil: "ok", errReported: "VIOLATED", operate.ErrUnknown: "undecided"}[tt.want]
			if got.Verdict != verdict {
				t.Errorf("%s: the verdict is %q, want %q", tt.runs, got.Verdict, verdict)
			}
			if got.Version != buildVersion() || got.FaultsByKind[chaos.Kill] != got.Seeds {
				t.Errorf("%s: got the version %q and the faults %v", tt.runs, got.Version, got.FaultsByKind)
			}

			xml, err := os.ReadFile(junitPath)
			if err != nil {
				t.Fatal(err)
			}
			count := func(element string) int { return bytes.Count(xml, []byte("<"+element+" ")) }
			if count("testcase") != int(tt.next) || count("failure")+count("error") != tt.problems {
				t.Errorf("%s: want a case for each seed:\n%s", tt.runs, xml)
			}
		})
	}
}

func TestLongRunSuggestsSeeds(t *testing.T) {
	suggestion := func(length time.Duration, asJSON bool) string {
		var notes strings.Builder
		a := &app{err: &notes, json: asJSON}
		a.suggestSeeds(&chaosFlags{Options: chaos.Options{For: length}})
		return notes.String()
	}
	if got := suggestion(8*time.Hour, false); !strings.Contains(got, "--for 10m --seeds 48") {
		t.Errorf("for eight hours: %q", got)
	}
	if got := suggestion(30*time.Minute, false) + suggestion(8*time.Hour, true); got != "" {
		t.Errorf("for 30 minutes, or with JSON: %q", got)
	}
}
