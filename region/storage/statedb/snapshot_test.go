package statedb

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/keyengine/canonical"
)

// stream returns a serialized snapshot of s.
func stream(t testing.TB, s *pebbleStore) []byte {
	t.Helper()
	n, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer n.Release()
	var b bytes.Buffer
	if wrote, err := n.WriteTo(&b); err != nil || wrote != int64(b.Len()) {
		t.Fatalf("wrote %d of %d bytes: %v", wrote, b.Len(), err)
	}
	return b.Bytes()
}

// filled returns a store with n seeded random log entries applied.
func filled(t testing.TB, fs vfs.FS, seed randSeed, n int) *pebbleStore {
	t.Helper()
	s := open(t, fs)
	s.Apply(history(seed, n))
	return s
}

// TestRestore checks that a restored store matches its source, also after further entries, and that
// a View opened before the restore stays valid.
func TestRestore(t *testing.T) {
	entries := history(randSeed(5), 300)
	from := open(t, vfs.NewMem())
	from.Apply(entries[:200])
	snap := stream(t, from)
	if err := from.Check(bytes.NewReader(snap)); err != nil {
		t.Fatal(err)
	}
	fs := vfs.NewMem()
	notified := 0
	var to *pebbleStore
	c := config(fs)
	c.OnApply = func(ch Change) {
		if !ch.All {
			return
		}
		notified++
		if seq := (Reads{to}).Seq(); seq < ch.Seq {
			t.Errorf("rows of record %d are readable, but Seq = %d", ch.Seq, seq)
		}
	}
	to, err := openStore(c)
	if err != nil {
		t.Fatal(err)
	}
	to.Apply(entries[:50])
	old := to.view()
	before := dump(old)
	if err := to.Restore(bytes.NewReader(snap)); err != nil {
		t.Fatal(err)
	}
	if notified != 1 || to.Meta() != from.Meta() || !maps.Equal(dump(to), dump(from)) {
		t.Fatalf("OnApply called %d times; restored %+v, want %+v", notified, to.Meta(), from.Meta())
	}
	if !maps.Equal(dump(old), before) {
		t.Error("an old view changed")
	}
	old.Close()
	from.Apply(entries[200:])
	to.Apply(entries[150:])
	if to.Meta() != from.Meta() {
		t.Errorf("advanced to %+v, want %+v", to.Meta(), from.Meta())
	}
	if err := to.Close(); err != nil {
		t.Fatal(err)
	}
	again := open(t, fs)
	if again.Meta() != from.Meta() {
		t.Errorf("opened at %+v, want %+v", again.Meta(), from.Meta())
	}
	if names := generations(t, fs); len(names) != 1 {
		t.Errorf("generations left: %q", names)
	}
}

// TestCloseWaitsForReplacedDatabase checks that Close also waits for the database replaced by a
// restore. Otherwise the next Open could delete files that are still being written.
func TestCloseWaitsForReplacedDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := stream(t, filled(t, vfs.NewMem(), randSeed(8), 20))
		s, err := openStore(config(vfs.NewMem()))
		if err != nil {
			t.Fatal(err)
		}
		before := s.view()
		if err := s.Restore(bytes.NewReader(other)); err != nil {
			t.Fatal(err)
		}
		closed := make(chan error, 1)
		go func() { closed <- s.Close() }()
		synctest.Wait()
		if len(closed) > 0 {
			t.Error("Close returned while a view of the replaced database was open")
		}
		before.Close()
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
	})
}

func generations(t testing.TB, fs vfs.FS) (names []string) {
	t.Helper()
	all, err := fs.List("state")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range all {
		if strings.HasPrefix(name, generationTag) {
			names = append(names, name)
		}
	}
	return names
}

// TestRestoreContained checks that restoring an ancestor of the current state, as happens at every
// restart, is a no-op, while a divergent snapshot replaces the state even if it is shorter.
func TestRestoreContained(t *testing.T) {
	entries := history(randSeed(6), 100)
	s := open(t, vfs.NewMem())
	empty := stream(t, s)
	s.Apply(entries[:60])
	early := stream(t, s)
	s.Apply(entries[60:])
	at := s.Meta()
	gen := s.current.Load()
	for _, snap := range [][]byte{empty, early, stream(t, s)} {
		if err := s.Restore(bytes.NewReader(snap)); err != nil || s.Meta() != at || s.current.Load() != gen {
			t.Errorf("restoring an already applied snapshot was not a no-op: %v", err)
		}
	}
	other := filled(t, vfs.NewMem(), randSeed(7), 60)
	if err := s.Restore(bytes.NewReader(stream(t, other))); err != nil || s.Meta() != other.Meta() {
		t.Errorf("restoring a divergent history: %v, at %+v", err, s.Meta())
	}
}

// TestRestoreRejectsBadSnapshots checks that corrupt, truncated, padded and foreign snapshots leave
// the store unchanged.
func TestRestoreRejectsBadSnapshots(t *testing.T) {
	snap := stream(t, filled(t, vfs.NewMem(), randSeed(8), 60))
	foreign := func(change func(*Config)) []byte {
		c := config(vfs.NewMem())
		change(&c)
		s := openWith(t, c)
		s.Apply(history(randSeed(8), 60))
		return stream(t, s)
	}
	type bad struct {
		name string
		snap []byte
	}
	list := []bad{
		{"empty", nil},
		{"longer", append(bytes.Clone(snap), 0)},
		{"twice", append(bytes.Clone(snap), snap...)},
		{"other cluster", foreign(func(c *Config) { c.ClusterID = "other" })},
		{"other region", foreign(func(c *Config) { c.Region = "eu-west-1" })},
	}
	r := rand.New(rand.NewPCG(9, 9))
	for range 150 {
		flipped := bytes.Clone(snap)
		flipped[r.IntN(len(snap))] ^= 1 << r.IntN(8)
		list = append(list, bad{"flipped", flipped}, bad{"cut", snap[:r.IntN(len(snap))]})
	}
	fs := vfs.NewMem()
	s := filled(t, fs, randSeed(10), 20)
	before, rowsBefore := s.Meta(), dump(s)
	for _, b := range list {
		if err := s.Check(bytes.NewReader(b.snap)); err == nil {
			t.Errorf("%s: Check succeeded, want error", b.name)
		}
		if err := s.Restore(bytes.NewReader(b.snap)); err == nil {
			t.Errorf("%s: Restore succeeded, want error", b.name)
		}
	}
	if s.Meta() != before || !maps.Equal(dump(s), rowsBefore) || len(generations(t, fs)) != 1 {
		t.Errorf("changed to %+v, generations %q", s.Meta(), generations(t, fs))
	}
}

// TestRestoreRejectsInconsistentRows covers snapshots from a corrupt source: the checksums are
// valid, but the rows do not match the header's digest or hash chain.
func TestRestoreRejectsInconsistentRows(t *testing.T) {
	s := filled(t, vfs.NewMem(), randSeed(11), 60)
	v := s.view()
	defer v.Close()
	forge := func(m Meta, change func(key, value []byte) (bool, []byte)) []byte {
		var b bytes.Buffer
		w, err := newStreamWriter(&b, stateMagic, m, 1)
		for k, value := range v.Scan(nil, nil) {
			keep, value := change(k, bytes.Clone(value))
			if keep && hasPrefixIn(snapshotted, k) {
				err = errors.Join(err, w.row(k, value))
			}
		}
		if err := errors.Join(err, w.end()); err != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	unchanged := func(_, value []byte) (bool, []byte) { return true, value }
	longer, otherDigest := v.Meta(), v.Meta()
	longer.Seq++
	otherDigest.Digest[0]++
	to := open(t, vfs.NewMem())
	for what, snap := range map[string][]byte{
		"a counter is wrong": forge(v.Meta(), func(k, value []byte) (bool, []byte) {
			if string(k) == "k/all" {
				value[7]++
			}
			return true, value
		}),
		"a row is missing":    forge(v.Meta(), func(k, value []byte) (bool, []byte) { return string(k) != "k/all", value }),
		"a record is missing": forge(v.Meta(), func(k, value []byte) (bool, []byte) { return !bytes.Equal(k, eventKey(5)), value }),
		"a record is modified": forge(v.Meta(), func(k, value []byte) (bool, []byte) {
			if bytes.Equal(k, eventKey(5)) {
				value[len(value)-1] ^= 1
			}
			return true, value
		}),
		"the header is ahead of the rows": forge(longer, unchanged),
		"the digest differs":              forge(otherDigest, unchanged),
	} {
		if err := to.Restore(bytes.NewReader(snap)); err == nil || to.Meta().Seq != 0 {
			t.Errorf("%s: Restore succeeded, want error", what)
		}
	}
	if err := to.Restore(bytes.NewReader(forge(v.Meta(), unchanged))); err != nil {
		t.Errorf("unmodified snapshot: %v", err)
	}
}

// TestSnapshotIsDurable checks that a power loss cannot roll the state back past a written
// snapshot, although Apply does not fsync.
func TestSnapshotIsDurable(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := open(t, fs)
	for _, e := range history(randSeed(12), 50) { // one at a time, since a huge batch would be flushed immediately
		s.Apply([]eventlog.Entry{e})
	}
	n, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer n.Release()
	lost := open(t, fs.CrashClone(vfs.CrashCloneCfg{}))
	if lost.Applied().Index >= s.Applied().Index {
		t.Fatal("test setup failed: power loss dropped no writes")
	}
	if _, err := n.WriteTo(&bytes.Buffer{}); err != nil {
		t.Fatal(err)
	}
	if kept := open(t, fs.CrashClone(vfs.CrashCloneCfg{})); kept.Meta() != s.Meta() {
		t.Errorf("after power loss at %+v, snapshot of %+v", kept.Meta(), s.Meta())
	}
}

// TestPowerLossInRestore cuts power at every file operation of a restore. The store must reopen
// with either the complete old state or the complete new one.
func TestPowerLossInRestore(t *testing.T) {
	from := filled(t, vfs.NewMem(), randSeed(13), 100)
	snap := stream(t, from)
	olds, news := 0, 0
	for step, done := 0, false; !done; step++ {
		mem := vfs.NewCrashableMem()
		var (
			crashed *vfs.MemFS
			at      = -1
			ops     = 0
		)
		fs := errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if at >= 0 {
				if ops++; ops == at+1 && crashed == nil {
					crashed = mem.CrashClone(vfs.CrashCloneCfg{
						UnsyncedDataPercent: step % 101, RNG: rand.New(rand.NewPCG(uint64(step), 1)),
					})
				}
			}
			return nil
		}))
		s := open(t, fs)
		s.Apply(history(randSeed(14), 30))
		held := &snapshot{s.view()}                              // prevents deletion of the old database
		if _, err := held.WriteTo(&bytes.Buffer{}); err != nil { // makes the old state durable
			t.Fatal(err)
		}
		old := s.Meta()
		at = step
		if err := s.Restore(bytes.NewReader(snap)); err != nil {
			t.Fatal(err)
		}
		s.current.Load().filter.building.Wait() // the Bloom filter's background scan also uses the disk
		at = -1
		held.Release()
		if done = crashed == nil; done { // the restore finished before this step, so crash after it
			crashed = mem.CrashClone(vfs.CrashCloneCfg{})
		}
		c := open(t, crashed)
		switch c.Meta() {
		case old:
			olds++
		case from.Meta():
			news++
		default:
			t.Errorf("step %d: opened at %+v", step, c.Meta())
		}
		if d := recomputed(c); d != c.Meta().Digest {
			t.Errorf("step %d: digest %s, rows have %s", step, c.Meta().Digest, d)
		}
	}
	if olds == 0 || news == 0 {
		t.Errorf("reopened %d old and %d new states, want some of each", olds, news)
	}
}

// FuzzRestore checks that no input makes Restore panic, accept inconsistent rows, or change the
// state when it fails.
func FuzzRestore(f *testing.F) {
	snap := stream(f, filled(f, vfs.NewMem(), randSeed(15), 30))
	f.Add(snap)
	f.Add(snap[:len(snap)/2])
	f.Add(stream(f, open(f, vfs.NewMem())))
	f.Add([]byte(stateMagic + "\x01H\xff\xff\xff\xff"))
	f.Add([]byte(stateMagic + "0")) // a future format version
	s := open(f, vfs.NewMem())
	f.Fuzz(func(t *testing.T, b []byte) {
		before := s.Meta()
		checked := check(s, b)
		if err := s.Restore(bytes.NewReader(b)); err != nil && s.Meta() != before {
			t.Errorf("failed Restore changed the state: %v", err)
		} else if err == nil && checked == nil && recomputed(s) != s.Meta().Digest {
			t.Error("Restore accepted rows that do not match the header")
		}
	})
}

// FuzzRows fuzzes the decoders for the metadata row, event log rows and the CURRENT file.
func FuzzRows(f *testing.F) {
	s := filled(f, vfs.NewMem(), randSeed(16), 5)
	f.Add(eventKey(1), s.Meta().encode())
	v, _ := s.Get(eventKey(1))
	f.Add(eventKey(1), v)
	f.Add([]byte("e/"), []byte("meridian-state 1 gen-000001\n"))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		if m, err := decodeMeta(value); err == nil && !bytes.Equal(m.encode()[1:], value[1:]) {
			t.Errorf("metadata %x is not canonically encoded", value)
		}
		if _, err := decodeStored(key, value); err == nil && len(key) != 10 {
			t.Errorf("accepted invalid event log key %x", key)
		}
		if name, err := parseCurrent(string(value)); err == nil && strings.ContainsAny(name, "/\\.") {
			t.Errorf("CURRENT points to unsafe path %q", name)
		}
	})
}

var _ eventlog.Snapshot = (*snapshot)(nil)

var (
	_ Domain        = logtest.Counters{}
	_ MarkerSupport = logtest.Counters{}
)

// TestMark checks that a snapshot marker is accepted only by a store that descends from it, and
// that creating one detects corrupt state.
func TestMark(t *testing.T) {
	mark := func(s *pebbleStore) []byte {
		n, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		defer n.Release()
		b, err := n.Mark()
		if err != nil || len(b) == 0 || len(b) > 1000 {
			t.Fatalf("marker has %d bytes: %v", len(b), err)
		}
		return b
	}
	entries := history(randSeed(31), 300)
	s := open(t, vfs.NewMem())
	s.Apply(entries[:200])
	b := mark(s)
	s.Apply(entries[200:])
	mark(s) // verifies the records applied since the first marker
	at := s.Meta()
	if err := s.Restore(bytes.NewReader(b)); err != nil || s.Meta() != at {
		t.Errorf("on the same node: %v", err)
	}
	for what, other := range map[string]*pebbleStore{"an empty state": open(t, vfs.NewMem()), "another history": filled(t, vfs.NewMem(), randSeed(32), 300)} {
		if err := other.Restore(bytes.NewReader(b)); err == nil {
			t.Errorf("%s accepted the marker", what)
		}
	}
	if err := s.Check(bytes.NewReader(b)); err == nil {
		t.Error("Check accepted a marker as a snapshot from another node")
	}
	for what, corruption := range map[string]struct{ key, value []byte }{
		"a counter": {[]byte("k/all"), []byte("wrong")}, "a record": {eventKey(at.Seq - 3), canonical.Marshal(Stored{Record: []byte("x")})},
	} {
		c := config(vfs.NewMem())
		var reason error
		c.Fatal = func(err error) { reason = err }
		s := openWith(t, c)
		s.Apply(entries)
		if err := s.current.Load().db.Set(corruption.key, corruption.value, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		v := s.view()
		if !panics(func() { _, _ = (&snapshot{v}).Mark() }) || reason == nil || !strings.Contains(reason.Error(), "damaged") {
			t.Errorf("%s is corrupt, but Mark did not stop the node: %v", what, reason)
		}
		v.Close()
	}
}

// TestDigestAuditIsAmortized checks that Mark skips the full digest audit until it is due.
func TestDigestAuditIsAmortized(t *testing.T) {
	c := config(vfs.NewMem())
	c.Fatal = func(error) {}
	s := openWith(t, c)
	entries := history(randSeed(31), 300)
	s.Apply(entries[:200])
	g := s.current.Load()
	g.nextAudit.Store(s.Meta().Seq + 10)
	if err := g.db.Set([]byte("k/all"), []byte("wrong"), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	stops := func() bool {
		v := s.view()
		defer v.Close()
		return panics(func() { _, _ = (&snapshot{v}).Mark() })
	}
	if stops() {
		t.Error("digest audit ran before it was due")
	}
	g.nextAudit.Store(s.Meta().Seq)
	if !stops() {
		t.Error("digest audit missed a corrupt row")
	}
}

// TestSkipAudit checks that SkipAudit aborts the digest audit, and that the audit detects corruption
// otherwise.
func TestSkipAudit(t *testing.T) {
	s := open(t, vfs.NewMem())
	var events []eventlog.Event
	for i := range 5000 {
		events = append(events, logtest.Event(logtest.Add, fmt.Sprint("counter-", i)))
	}
	s.Apply([]eventlog.Entry{{Index: 1, Term: 1, Data: logtest.Entry(1, 1, events)}})
	v := s.view()
	defer v.Close()
	v.meta.Digest[0] ^= 1
	s.SkipAudit()
	if err := v.checkRows(); err != nil {
		t.Errorf("digest audit ran despite SkipAudit: %v", err)
	}
	v.gen.skipAudit.Store(false)
	if err := v.checkRows(); err == nil {
		t.Error("digest audit missed a wrong digest")
	}
}

func TestSnapshotOfOtherHistoryIsFatal(t *testing.T) {
	var fatal error
	c := config(vfs.NewMem())
	c.Fatal = func(err error) { fatal = err }
	s := openWith(t, c)
	entries := history(randSeed(8), 60)
	s.Apply(entries[:30])

	for _, n := range []int{10, 30, 60} {
		same := open(t, vfs.NewMem())
		same.Apply(entries[:n])
		if err := s.Check(bytes.NewReader(stream(t, same))); err != nil {
			t.Errorf("a snapshot of the same history at entry %d: %v", n, err)
		}
	}
	err := s.Check(bytes.NewReader(stream(t, filled(t, vfs.NewMem(), randSeed(9), 60))))
	if err == nil || !errors.Is(fatal, eventlog.ErrContradicted) {
		t.Errorf("Check returned %v, and the fatal error is %v; want ErrContradicted", err, fatal)
	}
}
