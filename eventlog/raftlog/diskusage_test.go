package raftlog_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// TestFilesStopGrowing simulates a week of updates to the same keys with one day of event
// retention. Total disk usage of the state, the Raft log and the snapshots must level off by the
// third day.
func TestFilesStopGrowing(t *testing.T) {
	const day, perDay = int64(86_400_000), 400
	dir, files := t.TempDir(), vfs.NewMem()
	state, err := statedb.Open(statedb.Config{
		Dir: "state", FS: files, ClusterID: "c", Region: "r", Domain: logtest.Counters{},
		Fatal: func(err error) { panic(err) }, MemTableBytes: 16 << 10, CacheBytes: 1 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
	log, err := raftlog.Open(raftlog.Config{
		Dir: dir, ID: "n1", Addr: "n1", Transport: logtest.NewNetwork(nil).Transport("n1"), StateMachine: state, Bootstrap: members(1), NoSync: true,
		Snapshots: raftlog.Snapshots{Trailing: 100}, Fatal: func(err error) { panic(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	n := diskNode{state, log}
	defer n.close(t)
	n.waitLeader(t)
	add := func(entry []byte) {
		if _, err := log.Append(t.Context(), entry); err != nil {
			t.Fatal(err)
		}
	}
	var sizes []int64
	for d := range int64(7) {
		for i := range int64(perDay) {
			add(logtest.Entry(log.Leadership().Term, d*day+i*day/perDay, []eventlog.Event{logtest.Event(logtest.Add, fmt.Sprint("counter-", i%50))}))
			if i%100 == 0 {
				if err := log.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		for {
			v := state.View()
			oldest, ok := v.OldestSegment(4 << 10)
			v.Close()
			if !ok || oldest.At >= d*day {
				break
			}
			add(logtest.Framed(canonical.Marshal(eventlog.Record{Version: eventlog.RecordVersion, Term: log.Leadership().Term, Archived: &oldest.Last})))
		}
		sizes = append(sizes, sizeOf(t, files, "state")+sizeOf(t, vfs.Default, dir))
	}
	if early, late := slices.Max(sizes[1:3]), slices.Min(sizes[5:]); late > early+early/4 { // 25% slack, since Pebble deletes compacted tables lazily
		t.Errorf("the files have %d bytes on the third day and %d on the last: %v", early, late, sizes)
	}
}

func sizeOf(t *testing.T, files vfs.FS, path string) (bytes int64) {
	t.Helper()
	info, err := files.Stat(path)
	if os.IsNotExist(err) {
		return 0 // Pebble deletes files in the background
	}
	if err != nil {
		t.Fatal(err)
	}
	if !info.IsDir() {
		return info.Size()
	}
	names, err := files.List(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		bytes += sizeOf(t, files, filepath.Join(path, name))
	}
	return bytes
}
