package statedb

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// leveled is a test domain whose feature level is one more than the counter named "level".
type leveled struct {
	logtest.Counters
	newest uint32
}

func (leveled) Level(r rows.Reader) uint32 { return 1 + uint32(logtest.Count(r, "level")) }
func (l leveled) Newest() uint32           { return l.newest }

// levelEntries returns ten log entries, of which the first times raise the feature level.
func levelEntries(times int) (entries []eventlog.Entry) {
	for i := range 10 {
		name := "other"
		if i < times {
			name = "level"
		}
		entries = append(entries, eventlog.Entry{Index: uint64(i + 1), Term: 1, Data: logtest.AddTo(1, name)})
	}
	return entries
}

// TestLevels checks that a store and its snapshots carry the feature level of the data, not of the
// build that wrote them, so that an older build can read them until the level is raised.
func TestLevels(t *testing.T) {
	for _, c := range []struct {
		times  int
		newest uint32
		taken  bool
	}{
		{times: 0, newest: 1, taken: true},
		{times: 1, newest: 1},
		{times: 1, newest: 2, taken: true},
		{times: 2, newest: 2},
	} {
		t.Run(fmt.Sprintf("level %d, known %d", c.times+1, c.newest), func(t *testing.T) {
			fs := vfs.NewMem()
			author := config(fs)
			author.Domain = leveled{newest: 9}
			s, err := openStore(author)
			if err != nil {
				t.Fatal(err)
			}
			s.Apply(levelEntries(c.times))
			snap := stream(t, s)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}

			older := author
			older.Domain = leveled{newest: c.newest}
			o, err := openStore(older)
			if err == nil {
				err = o.Close()
			}
			if c.taken != (err == nil) || err != nil && !errors.Is(err, format.ErrNewer) {
				t.Errorf("opened: %v", err)
			}

			var ended error // the error that Check passes to Config.Fatal
			older.FS = vfs.NewMem()
			older.Fatal = func(err error) { ended = err }
			to := openWith(t, older)
			err = to.Restore(bytes.NewReader(snap))
			if c.taken != (err == nil) || err != nil && !errors.Is(err, format.ErrNewer) {
				t.Errorf("restored: %v", err)
			}
			_ = check(to, snap)
			if c.taken != (ended == nil) || ended != nil && !errors.Is(ended, format.ErrNewer) {
				t.Errorf("checked: %v", ended)
			}
		})
	}
}

// check calls s.Check and converts the fatal error for a newer snapshot format into a returned
// error.
func check(s *pebbleStore, snap []byte) (err error) {
	defer func() {
		if r := recover(); r != nil {
			newer, _ := r.(error)
			if !errors.Is(newer, format.ErrNewer) {
				panic(r)
			}
			err = newer
		}
	}()
	return s.Check(bytes.NewReader(snap))
}
