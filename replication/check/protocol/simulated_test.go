package protocol_test

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/check/protocol"
	"github.com/meridian-kms/meridian/replication/check/sim"
)

const account = "000000000000"

// histories is the number of simulated histories to audit.
const histories = 300

// logs builds each Region's encoded event log from a simulation. It implements sim.Watcher.
type logs struct {
	regions map[string][][]byte
	kept    map[string]int
	lives   map[string]uint64
	peers   []string
	now     int64
	changed func()
}

func newLogs(peers ...string) *logs {
	return &logs{regions: map[string][][]byte{}, kept: map[string]int{}, lives: map[string]uint64{}, peers: peers, changed: func() {}}
}

func (l *logs) add(region string, at int64, operation string, events ...keyengine.Event) {
	l.now = at
	record := eventlog.Record{Version: eventlog.RecordVersion, Term: 1, At: at, Commands: []eventlog.Command{
		{RequestID: fmt.Sprintf("%s-%d", region, len(l.regions[region])), Operation: operation, Events: len(events)},
	}}
	for _, e := range events {
		record.Events = append(record.Events, codec.Encode(e))
	}
	l.regions[region] = append(l.regions[region], canonical.Marshal(record))
	l.changed()
}

// Decided implements sim.Watcher.
func (l *logs) Decided(region string, at int64, keyID string, c family.Command, events []family.Event) {
	var all []keyengine.Event
	for _, e := range events {
		all = append(all, keyengine.FamilyEvent{Ref: keyengine.Ref{Account: account, KeyID: "mrk-0000000000000000000000000000000" + keyID}, Event: e})
	}
	l.add(region, at, reflect.TypeOf(c).Name(), all...)
}

// BackedUp implements sim.Watcher.
func (l *logs) BackedUp(region string) { l.kept[region] = len(l.regions[region]) }

// Restored implements sim.Watcher.
func (l *logs) Restored(region string, life uint64) {
	l.regions[region] = slices.Clip(l.regions[region][:l.kept[region]])
	l.lives[region] = life
	l.add(region, l.now, keyengine.BeginLife{}.Operation(), keyengine.LifeBegun{Life: life, Peers: l.peers})
}

// A reader feeds event logs to an Auditor incrementally.
type reader struct {
	*protocol.Auditor
	t     *testing.T
	logs  *logs
	lives map[string]uint64
}

func (l *logs) reader(t *testing.T) *reader {
	return &reader{protocol.New(), t, l, maps.Clone(l.lives)}
}

// read feeds the Regions' new log records to the Auditor, starting over if a Region was restored.
func (r *reader) read(regions ...string) {
	r.t.Helper()
	if !maps.Equal(r.lives, r.logs.lives) {
		r.Restart()
		r.lives = maps.Clone(r.logs.lives)
	}
	for _, region := range regions {
		r.StartPass(region)
		for log := r.logs.regions[region]; r.Next(region) <= uint64(len(log)); {
			if err := r.AddRecord(region, r.Next(region), log[r.Next(region)-1]); err != nil {
				r.t.Fatal(err)
			}
		}
		r.EndPass(region)
	}
}

// audit checks all logs with a new Auditor. It makes two passes so that no decision is left waiting
// for another Region's log.
func (l *logs) audit(t *testing.T) protocol.Report {
	t.Helper()
	r := l.reader(t)
	r.read(l.peers...)
	r.read(l.peers...)
	return r.Report()
}

// TestSimulatedHistories checks that an Auditor reports no false positives on simulated histories
// with operator errors and restores. It reads the logs in three ways: afterwards, incrementally,
// and with one log missing. Only the last may leave decisions unchecked.
func TestSimulatedHistories(t *testing.T) {
	sizetest.Slow(t)
	for seed := range uint64(histories) {
		g := newLogs("A", "B", "C", "D")
		follower, n := g.reader(t), 0
		g.changed = func() {
			if n++; n%20 == 0 {
				follower.read(g.peers...)
			}
		}
		o := sim.Options{Base: seed, Hostile: seed%2 == 1, Workers: 1, Watch: g}
		if r := sim.Run(t.Context(), o); len(r.Failures) > 0 {
			t.Fatal(r.Failures[0])
		}
		follower.read(g.peers...)
		follower.read(g.peers...)
		lacking := g.reader(t)
		lacking.read(g.peers[1:]...)
		for read, r := range map[string]protocol.Report{"afterwards": g.audit(t), "incrementally": follower.Report(), "with one log missing": lacking.Conclude()} {
			for _, f := range r.Findings {
				t.Errorf("seed %d, hostile %v, read %s: %+v", seed, o.Hostile, read, f)
			}
			if read != "with one log missing" && (r.Open > 0 || r.Checked == 0 || r.Keys != 2) {
				t.Errorf("seed %d, read %s: %+v", seed, read, r)
			}
		}
		if t.Failed() {
			return
		}
	}
}
