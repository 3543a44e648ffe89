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
	if err != nil || summary.Next != 7 || summary.Problems[6] != "fresh: /file" {
		t.Errorf("got %v\n%s", err, summary)
	}

	search.KeepGoing = true
	summary, err = search.Run(t.Context())
	failed := slices.Sorted(maps.Keys(summary.Problems))
	if err == nil || summary.Next != 11 || summary.Failure.Seed != 6 || !slices.Equal(failed, []uint64{6, 8, 9}) {
		t.Errorf("with KeepGoing, got %v\n%s", err, summary)
	}

	search.StopAfter = time.Nanosecond
	if summary, _ := search.Run(t.Context()); summary.Seeds > 1 {
		t.Errorf("with StopAfter, got %s", summary)
	}
}

func TestLongSearchMustReachWhatItAimsAt(t *testing.T) {
	runner := fakeWorker(t, `echo '{"situations": {"`+CrashInAppend+`": 2}}' >result.json`)
	settings := Settings{Regions: []string{"us-east-1"}, Nodes: 1} // allows only three situations
	for seeds, want := range map[int][]string{enoughAims - 1: nil, 20 * enoughAims: {PowerLossInRing, CrashInSnapshot}} {
		summary, err := Search{Runner: runner, Settings: settings, Seeds: seeds, Workers: 2}.Run(t.Context())
		if err != nil || !slices.Equal(summary.Unreached, want) || summary.Situations[CrashInAppend] != seeds {
			t.Errorf("got %v\n%s", err, summary)
		}
	}
}
