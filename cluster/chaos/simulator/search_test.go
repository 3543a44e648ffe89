package simulator

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// fakeWorker returns a runner whose worker is a shell script. The script runs in the job's directory.
func fakeWorker(t *testing.T, script string) Runner {
	path := filepath.Join(t.TempDir(), "worker")
	if err := os.WriteFile(path, []byte("#!/bin/sh\ncd \"$1\"\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
	return Runner{Worker: path}
}

func TestSearchReportsTheFirstDifference(t *testing.T) {
	runner := fakeWorker(t, `printf 'same\ngc %s\nlater %s\n' "$GOGC" "$GOGC" >decisions.txt
		printf '{"fingerprint": "%s"}' "$GOGC" >result.json`)
	for _, percent := range []string{"", "150"} {
		t.Setenv("GOGC", percent)
		summary, err := Search{Runner: runner, Seeds: 2, Recheck: 1, Workers: 1}.Run(t.Context())
		want := "line 2 of decisions.txt differs:\nbefore: same\nfirst:  gc " + percent + "\n"
		if !errors.Is(err, ErrNondeterministic) || !strings.Contains(err.Error(), want) || summary.Next != 1 {
			t.Errorf("GOGC=%s: got %v\n%s", percent, err, summary)
		}
	}
}

func TestSearchStopsOrKeepsGoing(t *testing.T) {
	runner := fakeWorker(t, `read -r job <job.json
		case $job in
		*'"seed":6,'* | *'"seed":9,'*) echo '{"verdicts": [{"judge": "fresh", "violation": "'$1'/file"}]}' >result.json ;;
		*'"seed":8,'*) exit 1 ;;
		*) echo '{}' >result.json ;;
		esac`)
	search := Search{Runner: runner, First: 5, Seeds: 6, Workers: 1}
	summary, err := search.Run(t.Context())
	if err != nil {
		t.Fatalf("Run: %v", err)
	}
	if summary.Next != 7 {
		t.Errorf("next seed = %v, want 7", summary.Next)
	}
	if summary.Problems[6] != "fresh: /file" {
		t.Errorf("problem of seed 6 = %q, want %q", summary.Problems[6], "fresh: /file")
	}

	search.KeepGoing = true
	summary, err = search.Run(t.Context())
	failed := slices.Sorted(maps.Keys(summary.Problems))
	if err == nil {
		t.Error("with KeepGoing, Run returned no error, want that of the broken run")
	}
	if summary.Next != 11 {
		t.Errorf("with KeepGoing, the next seed = %v, want 11", summary.Next)
	}
	if summary.Failure.Seed != 6 {
		t.Errorf("with KeepGoing, the first failed seed = %v, want 6", summary.Failure.Seed)
	}
	if diff := cmp.Diff([]uint64{6, 8, 9}, failed); diff != "" {
		t.Errorf("with KeepGoing, the failed seeds (-want +got):\n%s", diff)
	}

	search.StopAfter = time.Nanosecond
	if summary, _ := search.Run(t.Context()); summary.Seeds > 1 {
		t.Errorf("with StopAfter, got %s", summary)
	}
}

func TestLongSearchMustReachWhatItAimsAt(t *testing.T) {
	sizetest.Slow(t)
	runner := fakeWorker(t, `echo '{"situations": {"`+CrashInAppend+`": 2}}' >result.json`)
	settings := Settings{Regions: []string{"us-east-1"}, Nodes: 1} // allows only three situations
	for seeds, want := range map[int][]string{minAimedSeeds - 1: nil, 20 * minAimedSeeds: {PowerLossInRing, CrashInSnapshot}} {
		summary, err := Search{Runner: runner, Settings: settings, Seeds: seeds, Workers: 2}.Run(t.Context())
		if err != nil {
			t.Fatalf("%d seeds: Run: %v", seeds, err)
		}
		if !slices.Equal(summary.Unreached, want) {
			t.Errorf("%d seeds: unreached situations = %q, want %q", seeds, summary.Unreached, want)
		}
		if summary.Situations[CrashInAppend] != seeds {
			t.Errorf("%d seeds: seeds with a crash in an append = %v, want %v",
				seeds, summary.Situations[CrashInAppend], seeds)
		}
	}
}
