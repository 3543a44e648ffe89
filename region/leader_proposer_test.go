package region

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/peer/lease"
)

// A command that fails after being decided must leave the batch unchanged, so that later commands
// are unaffected and its retry fails too.
func TestFailedCommandLeavesBatchUnchanged(t *testing.T) {
	b := newBatch(&proposer{
		place: keyengine.Place{Partition: "aws", Region: "us-east-1"}, state: new(rows.Memory),
		now: func(int64) int64 { return 1 }, logger: slog.New(slog.DiscardHandler),
	})
	command := keyengine.CreateKey{ // the engine accepts it, but the proposal lacks the material's secret
		Request: &kmsapi.CreateKeyRequest{}, KeyID: arn.NewKeyID([16]byte{1}, false),
		Material: keyengine.NewMaterial{ID: family.MaterialID{1}},
	}
	facts := keyengine.Facts{Caller: kmsapi.Principal{Account: "111122223333"}}
	for _, attempt := range []string{"the command", "its retry"} {
		if o := b.decide(&proposal{dedup: make([]byte, 32), command: command, facts: facts}); !strings.Contains(fmt.Sprint(o.err), "without its secret") {
			t.Errorf("%s returned %s, %v, want an error about the secret", attempt, o.reply, o.err)
		}
	}
	for row := range b.overlay.Scan(nil, nil) {
		t.Errorf("batch still contains row %q", row)
	}
}

// lastEntry is a fake log that keeps only the last appended entry.
type lastEntry struct {
	eventlog.Log
	entry []byte
}

// Append implements eventlog.Log.
func (l *lastEntry) Append(_ context.Context, entry []byte) (eventlog.Position, error) {
	l.entry = entry
	return eventlog.Position{}, nil
}

// The first command of a new log may need the newest events, and the record compression.
func TestFirstRecordUsesBaseLevel(t *testing.T) {
	place, state, log := keyengine.Place{Partition: "aws", Region: "us-east-1"}, new(rows.Memory), new(lastEntry)
	b := newBatch(&proposer{
		place: place, state: state, log: log, now: func(int64) int64 { return 1 }, logger: slog.New(slog.DiscardHandler),
		hash: func() eventlog.StateHash { return eventlog.StateHash{} }, applied: func() eventlog.Position { return eventlog.Position{} },
	})
	for life := range uint64(maxBatch) {
		seen := keyengine.SeePeer{Region: "ap-southeast-2", Life: life + 2, Level: keyengine.BaseLevel}
		b.add(&proposal{command: seen, done: make(chan outcome, 1)})
	}
	if err := b.results[0].err; err != nil {
		t.Errorf("the first command failed: %v", err)
	}
	if err := b.commit(); err != nil {
		t.Fatal(err)
	}
	if record, _, err := codec.SplitEntry(log.entry); err != nil || len(log.entry) >= len(record) {
		t.Errorf("a record of %d bytes is an entry of %d: %v", len(record), len(log.entry), err)
	}
}

// slowLog is a fake log in which each append takes a millisecond.
type slowLog struct{ eventlog.Log }

// Append implements eventlog.Log.
func (slowLog) Append(context.Context, []byte) (eventlog.Position, error) {
	time.Sleep(time.Millisecond)
	return eventlog.Position{}, nil
}

// Clients that shared one group commit and return in quick succession also share the next one. A
// lone client is never delayed.
func TestGroupCommit(t *testing.T) {
	for _, callers := range []int{1, 20} {
		t.Run(fmt.Sprint(callers), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var records, life atomic.Uint64
				p := &proposer{
					place: keyengine.Place{Partition: "aws", Region: "us-east-1"}, state: new(rows.Memory), log: slowLog{},
					now: func(int64) int64 { return 1 }, logger: slog.New(slog.DiscardHandler),
					hash: func() eventlog.StateHash { return eventlog.StateHash{} }, hashEvery: 1, applied: func() eventlog.Position { return eventlog.Position{} },
					queue: make(chan *proposal, maxQueued), stopped: make(chan struct{}),
					observe: func(Round) { records.Add(1) },
				}
				ctx, stop := context.WithCancel(t.Context())
				go p.run(ctx)
				const each = 10
				start := time.Now()
				var wg sync.WaitGroup
				for i := range callers {
					wg.Go(func() {
						for range each {
							if o := p.submit(ctx, &proposal{command: keyengine.SeePeer{Region: "eu-west-1", Life: life.Add(1)}}); o.err != nil {
								t.Error(o.err)
							}
							time.Sleep(time.Duration(i) * 50 * time.Microsecond)
						}
					})
				}
				wg.Wait()
				if took := time.Since(start); callers == 1 && took != each*time.Millisecond {
					t.Errorf("alone, %d commands took %v", each, took)
				}
				if n := records.Load(); n > each*3/2 {
					t.Errorf("%d records for %d commands of %d callers", n, each*callers, callers)
				}
				stop()
				<-p.stopped
			})
		})
	}
}

// pacedProposer starts a proposer whose log takes a second for each record. It counts the commands that it appends.
func pacedProposer(t *testing.T) (p *proposer, appended *atomic.Int64) {
	appended = new(atomic.Int64)
	p = &proposer{
		place: keyengine.Place{Partition: "aws", Region: "us-east-1"}, state: new(rows.Memory), log: slowLog{},
		now: func(int64) int64 { return 1 }, logger: slog.New(slog.DiscardHandler),
		hash: func() eventlog.StateHash { return eventlog.StateHash{} }, hashEvery: 1, applied: func() eventlog.Position { return eventlog.Position{} },
		queue: make(chan *proposal, maxQueued), stopped: make(chan struct{}), throttled: new(atomic.Uint64),
		announce: func(uint64, lease.Change) error {
			time.Sleep(time.Second)
			return nil
		},
		observe: func(r Round) { appended.Add(int64(r.Appended)) },
	}
	go p.run(t.Context())
	t.Cleanup(func() { <-p.stopped })
	return p, appended
}

func anyProposal() *proposal {
	return &proposal{command: keyengine.SeePeer{Region: "eu-west-1", Life: 1}}
}

// A command whose client has given up must not cost the Region a write.
func TestTimedOutCommandIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, appended := pacedProposer(t)
		p.enqueue(t.Context(), anyProposal())
		synctest.Wait() // the proposer is busy with that command
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		if o := p.submit(ctx, anyProposal()); !errors.Is(o.err, eventlog.ErrUnknown) {
			t.Errorf("error = %v, want %v", o.err, eventlog.ErrUnknown)
		}
		time.Sleep(time.Minute)
		if n := appended.Load(); n != 1 {
			t.Errorf("%d commands were appended, want 1", n)
		}
	})
}

// A burst is throttled only as far as it cannot be committed in time.
func TestOnlyLateCommandsAreThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := pacedProposer(t)
		for range 2 { // lets the proposer measure a batch
			p.submit(t.Context(), anyProposal())
		}
		p.enqueue(t.Context(), anyProposal())
		synctest.Wait()
		time.Sleep(time.Second - time.Millisecond) // that batch is about to end
		ctx, cancel := context.WithTimeout(t.Context(), 5500*time.Millisecond)
		defer cancel()
		burst := make([]*proposal, 10*maxBatch)
		for i := range burst {
			burst[i] = anyProposal()
			p.enqueue(ctx, burst[i])
		}
		committed := 0
		for _, pr := range burst {
			switch err := p.await(ctx, pr).err; err {
			case nil:
				committed++
			case errQueueFull:
			default:
				t.Fatalf("an admitted command failed: %v", err)
			}
		}
		if committed != 5*maxBatch {
			t.Errorf("%d commands were committed, want five batches of %d", committed, maxBatch)
		}
	})
}
