package chaos_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// runNodeClients returns the history of a run in one Region of three nodes, which must pass.
func runNodeClients(t *testing.T, isDisposable bool, length time.Duration, faults string) *history.History {
	schedule, err := chaos.ParseSchedule(faults)
	kmstest.OK(t, err)
	o := chaos.Options{
		For:          length,
		Clients:      2,
		Operations:   []string{"DescribeKey"},
		ExtraClients: true,
		Disposable:   isDisposable,
		Schedule:     append(chaos.Schedule{}, schedule...),
		History:      filepath.Join(t.TempDir(), "run.jsonl"),
	}
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 3}})
		report, err := chaos.Run(t.Context(), c.Cluster.Cluster, o)
		kmstest.OK(t, err)
		for _, v := range report.Verdicts {
			if !v.OK() {
				t.Error(v)
			}
		}
	})

	file, err := os.Open(o.History)
	kmstest.OK(t, err)
	defer file.Close()
	h, err := history.Read(file)
	kmstest.OK(t, err)
	return h
}

func entriesOf(h *history.History, clientPrefix string) (entries []history.Entry) {
	for _, e := range h.Entries {
		if strings.HasPrefix(e.Client, clientPrefix) {
			entries = append(entries, e)
		}
	}
	return entries
}

// isWriteOfNode reports whether a writer's request is an acknowledged write.
func isWriteOfNode(e history.Entry) bool {
	return e.Outcome == history.OK && e.Operation != "GetParametersForImport"
}

func TestWritesAreReadBackAtEveryNode(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	h := runNodeClients(t, true, 8*time.Second, "")
	reads := entriesOf(h, "read-back ")
	for _, write := range entriesOf(h, "writer ") {
		readers := map[string]bool{}
		for _, read := range reads {
			// No virtual time passes, but each reading of the recording's clock advances it by a nanosecond.
			if delay := time.Duration(read.Start - write.End); delay > 0 && delay < time.Microsecond {
				readers[read.Client] = true
			}
		}
		if isWriteOfNode(write) && len(readers) != 3 {
			t.Errorf("%d of 3 nodes got a read at the end of %v", len(readers), write)
		}
	}

	for _, creation := range entriesOf(h, "writer ") {
		if creation.Operation != "CreateKey" {
			continue
		}
		finders := map[string]bool{}
		for _, read := range entriesOf(h, "finder ") {
			if read.Request.Key == creation.Response.Key && time.Duration(read.Start-creation.End) < time.Microsecond {
				finders[read.Client] = true
			}
		}
		if len(finders) != 3 {
			t.Errorf("%d of 3 nodes got a read by ID at the end of %v", len(finders), creation)
		}
	}

	kinds := map[string]bool{}
	for _, read := range reads {
		if read.Request.Alias != "" {
			read.Operation += " by alias"
		}
		kinds[read.Operation] = true
	}
	for _, kind := range []string{
		"DescribeKey", "DescribeKey by alias", "Encrypt", "Encrypt by alias",
		"ListKeys", "ListAliases", "ListResourceTags", "ListGrants",
	} {
		if !kinds[kind] {
			t.Errorf("no write was read back with %s", kind)
		}
	}
}

func TestSilentNodeDelaysNoWriter(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	h := runNodeClients(t, true, 6*time.Second, "0s partition us-east-1/3 us-east-1 --for 6s")
	const longestPause = 700*time.Millisecond + time.Microsecond
	writes := entriesOf(h, "writer us-east-1/1")
	if len(writes) < 4 {
		t.Fatalf("the writer sent %d requests, want at least 4", len(writes))
	}
	for i, next := range writes[1:] {
		if pause := time.Duration(next.Start - writes[i].End); pause > longestPause {
			t.Errorf("the writer paused for %s of virtual time after %v", pause, writes[i])
		}
	}

	reads := entriesOf(h, "read-back us-east-1/3")
	for i, next := range reads[1:] {
		if next.Start < reads[i].End {
			t.Errorf("two requests of one client overlap:\n%v\n%v", reads[i], next)
		}
	}
}

func TestOnlyDisposableClusterReadsBack(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	h := runNodeClients(t, false, 2*time.Second, "")
	if reads := entriesOf(h, "read-back "); len(reads) > 0 {
		t.Errorf("got %d reads, such as %v, want none", len(reads), reads[0])
	}
}
