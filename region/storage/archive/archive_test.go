package archive

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/region/storage/objectstore"
	"github.com/meridian-kms/meridian/region/storage/objectstore/storagetest"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// region is a test store whose old log records can be archived.
type region struct {
	statedb.Store
	t testing.TB
}

func open(t testing.TB) region {
	s, err := statedb.Open(statedb.Config{
		Dir: "state", FS: vfs.NewMem(), ClusterID: "c", Region: "us-east-1", Domain: logtest.Counters{}, Fatal: func(err error) { panic(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return region{s, t}
}

// add applies n records that each increment the named counter.
func (r region) add(name string, n int) {
	for range n {
		r.Apply([]eventlog.Entry{{Index: r.Applied().Index + 1, Term: 1, Data: logtest.AddTo(1, name)}})
	}
}

// archiveOldest archives the oldest segment and truncates it from the event log.
func (r region) archiveOldest(a *Archive) {
	r.t.Helper()
	v := r.View()
	defer v.Close()
	s, ok := v.OldestSegment(200)
	if !ok {
		r.t.Fatal("no segment is ready to archive")
	}
	for range 2 { // a new leader repeats the upload if its predecessor crashed before logging it
		if err := a.Put(r.t.Context(), s); err != nil {
			r.t.Fatal(err)
		}
	}
	r.Apply([]eventlog.Entry{{Index: r.Applied().Index + 1, Term: 1, Data: logtest.Framed(canonical.Marshal(eventlog.Record{
		Version: eventlog.RecordVersion, Term: 1, Archived: &s.Last,
	}))}})
}

// countHistory reads the full history starting at record from and returns the number of records.
func (r region) countHistory(a *Archive, from uint64) (n int, err error) {
	for e, err := range r.History(a.Reader(r.t.Context()), from) {
		if err != nil {
			return n, err
		}
		if want := from + uint64(n); e.Seq != want {
			r.t.Errorf("got record %d, want %d", e.Seq, want)
		}
		n++
	}
	return n, nil
}

// TestDivergentHistoriesShareArchive stores two histories with a common prefix in one bucket, as
// happens after a restore from backup, and checks that each reads back its own records.
func TestDivergentHistoriesShareArchive(t *testing.T) {
	storagetest.S3(t)
	a, err := Open(t.Context(), "s3://"+storagetest.Bucket+"/events/", "us-east-1")
	if err != nil {
		t.Fatal(err)
	}
	one, other := open(t), open(t)
	for _, r := range []region{one, other} {
		r.add("same", 20)
		r.archiveOldest(a)
	}
	one.add("one", 40)
	other.add("other", 50)
	for _, r := range []region{one, other} {
		r.archiveOldest(a)
		r.archiveOldest(a)
		all := int(r.Meta().Seq)
		for _, from := range []int{1, 2, int(r.Meta().Archived.Seq), int(r.Meta().Archived.Seq) + 1, all} {
			if n, err := r.countHistory(a, uint64(from)); err != nil || n != all+1-from {
				t.Errorf("%d records from %d to %d, %v", n, from, all, err)
			}
		}
	}
	names := 0
	for f, err := range a.place.List(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		if names++; strings.Contains(f.Name, "00000000000000000001-") {
			if err := a.place.Delete(t.Context(), f.Name); err != nil {
				t.Fatal(err)
			}
		}
	}
	if names != 4 {
		t.Errorf("archive has %d files, want 4 with the common prefix stored once", names)
	}
	if _, err := one.countHistory(a, 1); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without the first file: %v", err)
	}
	if n, err := one.countHistory(a, one.Meta().Archived.Seq); err != nil || n == 0 {
		t.Errorf("reading the remaining files: %d records, %v", n, err)
	}
}

func TestPutVerifiesExistingFile(t *testing.T) {
	r := open(t)
	r.add("counter", 40)
	v := r.View()
	defer v.Close()
	segment, _ := v.OldestSegment(400)
	shorter, _ := v.OldestSegment(200)
	var other bytes.Buffer
	out := gzip.NewWriter(&other)
	if _, err := shorter.WriteTo(out); errors.Join(err, out.Close()) != nil {
		t.Fatal("cannot write the segment")
	}
	for want, existing := range map[string][]byte{"cannot be read": other.Bytes()[:20], "other records": other.Bytes()} {
		a, err := Open(t.Context(), t.TempDir(), "us-east-1")
		if err != nil {
			t.Fatal(err)
		}
		if err := a.place.Put(t.Context(), nameOf(segment.Previous, segment.Last), bytes.NewReader(existing)); err != nil {
			t.Fatal(err)
		}
		if err := a.Put(t.Context(), segment); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// fullDisk is a place that fails once it has read the gzip header, after which the writer turns to the view.
type fullDisk struct{ objectstore.Place }

func (fullDisk) String() string { return "a full disk" }

func (fullDisk) Put(_ context.Context, _ string, file io.Reader) error {
	const gzipHeaderSize = 10
	if _, err := io.CopyN(io.Discard, file, gzipHeaderSize); err != nil {
		return err
	}
	return syscall.ENOSPC
}

// Pebble panics if a goroutine reads a view that has been closed.
func TestFailedPutStopsReadingTheView(t *testing.T) {
	r := open(t)
	r.add("a", 20)
	a := &Archive{fullDisk{}}
	for range 50 {
		v := r.View()
		s, _ := v.OldestSegment(200)
		err := a.Put(t.Context(), s)
		v.Close()
		if !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("Put returned %v, want %v", err, syscall.ENOSPC)
		}
	}
}
