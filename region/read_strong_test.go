package region_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// unverifiedLog is a deliberately broken log whose VerifyLeader always succeeds.
type unverifiedLog struct{ eventlog.Log }

func (unverifiedLog) VerifyLeader(context.Context) error { return nil }

// TestStrongReads checks that strong reads stay linearizable while leaders are partitioned and
// replaced. As a negative control, it checks that the history is not linearizable if leaders skip
// VerifyLeader.
func TestStrongReads(t *testing.T) {
	for _, c := range []struct {
		name    string
		log     func(eventlog.Log) eventlog.Log
		writers int // concurrent writers; a write makes a partitioned leader notice that it was deposed
		rounds  int
		linear  bool
	}{
		{name: "leader verifies leadership", writers: 2, rounds: 12, linear: true},
		{name: "leader skips verification", rounds: 2, log: func(l eventlog.Log) eventlog.Log { return unverifiedLog{l} }},
	} {
		t.Run(c.name, func(t *testing.T) {
			var described *history.History
			synctest.Test(t, func(t *testing.T) { described = newStrongLoad(t, c.log).run(c.writers, c.rounds) })
			v := clients.CheckAll(described, clients.Options{})[0]
			t.Logf("%d calls", v.Checked)
			switch {
			case c.linear && !v.OK():
				t.Errorf("strong reads are not linearizable: %s", v)
			case !c.linear && v.Violation == "":
				t.Error("the check did not notice that strong reads were stale")
			}
		})
	}
}

// strongLoad runs clients that read and write one key, and records their history.
type strongLoad struct {
	t     *testing.T
	w     *fixture
	key   string
	clock atomic.Int64 // logical clock for request start and end times

	mu      sync.Mutex
	entries []history.Entry
}

func newStrongLoad(t *testing.T, log func(eventlog.Log) eventlog.Log) *strongLoad {
	s := &strongLoad{t: t, w: newFixtureWith(t, fixtureConfig{place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler), wrap: log})}
	s.w.lead(0)
	var created kmsapi.CreateKeyResponse
	s.w.do(0, "CreateKey", `{}`, &created)
	s.key = *created.KeyMetadata.KeyId
	s.entries = append(s.entries, history.Entry{
		Client: "maker", Region: place.Region, Level: "strong", Operation: "CreateKey", Start: s.clock.Add(1), End: s.clock.Add(1),
		Outcome: history.OK, Response: history.Response{Key: s.key, State: "Enabled"},
	})
	return s
}

// run partitions and replaces the leader once per round, and returns the clients' history.
func (s *strongLoad) run(writers, rounds int) *history.History {
	ctx, stop := context.WithCancel(s.t.Context())
	defer stop()
	var clients sync.WaitGroup
	var calls atomic.Int64
	client := func(call func(name string, i int)) {
		name := fmt.Sprint("client ", calls.Add(1))
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				call(name, i)
				calls.Add(1)
				time.Sleep(time.Millisecond)
			}
		})
	}
	for n := range 3 {
		client(func(name string, _ int) { s.read(name, n) })
	}
	for range writers {
		client(func(name string, i int) { s.write(name, i%3) })
	}
	awaitProgress := func() { // waits for a dozen more requests to complete
		from := calls.Load()
		until(ctx, func() bool { return calls.Load() > from+12 })
	}
	rng, leader := mathrand.New(mathrand.NewPCG(1, 1)), 0
	for range rounds {
		next := (leader + 1 + rng.IntN(2)) % 3
		s.w.group.Partition(leader)
		s.w.group.Elect(next)
		s.write("main", next)
		var deposed sync.WaitGroup
		deposed.Go(func() { s.read("main", leader) }) // the old leader still believes it leads
		awaitProgress()
		s.w.group.Heal(leader)
		deposed.Wait()
		awaitProgress()
		leader = next
	}
	stop()
	clients.Wait()
	slices.SortFunc(s.entries, func(a, b history.Entry) int { return cmp.Compare(a.End, b.End) })
	return &history.History{Entries: s.entries}
}

// read sends a strong DescribeKey to node i and records the result.
func (s *strongLoad) read(client string, i int) {
	s.call(client, i, "DescribeKey", "", input("KeyId", s.key))
}

func (s *strongLoad) write(client string, i int) {
	text := fmt.Sprint("text ", s.clock.Add(1))
	s.call(client, i, "UpdateKeyDescription", text, input("KeyId", s.key, "Description", text))
}

func (s *strongLoad) call(client string, i int, operation, text, body string) {
	e := history.Entry{
		Client: client, Region: place.Region, Level: "strong", Operation: operation, Outcome: history.OK,
		Request: history.Request{Key: s.key, Description: text}, Start: s.clock.Add(1),
	}
	out, _, err := s.w.callAt(i, operation, "strong", body)
	e.End = s.clock.Add(1)
	var apiErr *kmsapi.Error
	switch {
	case errors.As(err, &apiErr):
		e.Outcome, e.Code = history.Unknown, apiErr.Code // any error here is transient, so the outcome is unknown
	case err != nil:
		s.t.Error(err)
	case operation == "DescribeKey":
		var described kmsapi.DescribeKeyResponse
		decode(s.t, out, &described)
		e.Response = history.Response{Key: s.key, State: string(*described.KeyMetadata.KeyState), Description: *described.KeyMetadata.Description}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries = append(s.entries, e)
}

// interruptedLog runs a function once, before it verifies leadership.
type interruptedLog struct {
	eventlog.Log
	before *atomic.Pointer[func()]
}

func (l interruptedLog) VerifyLeader(ctx context.Context) error {
	if f := l.before.Swap(nil); f != nil {
		(*f)()
	}
	return l.Log.VerifyLeader(ctx)
}

// TestRejectionOfEarlierTermIsRetried lets a leader reject a write, and then lose and regain leadership before it
// verifies that it leads. The rejection is stale by then.
func TestRejectionOfEarlierTermIsRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var before atomic.Pointer[func()]
		fx := newStrongLoad(t, func(l eventlog.Log) eventlog.Log { return interruptedLog{l, &before} })
		synctest.Wait()
		before.Store(new(func() {
			fx.w.group.Elect(1)
			fx.w.do(1, "CreateAlias", input("AliasName", "alias/a", "TargetKeyId", fx.key), nil)
			fx.w.group.Elect(0)
		}))
		if _, _, err := fx.w.call(0, "DeleteAlias", "", input("AliasName", "alias/a")); err != nil {
			t.Errorf("DeleteAlias of an alias that exists: %v", err)
		}
	})
}

// A leader that is cut off knows of no later term. Its batch has only a rejection, so no append fails either.
func TestUnconfirmedLeaderReturnsNoRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newStrongLoad(t, func(l eventlog.Log) eventlog.Log { return announcedTermLog{l} })
		synctest.Wait()
		fx.w.group.Partition(0)
		fx.w.group.Elect(1)
		fx.w.do(1, "CreateAlias", input("AliasName", "alias/a", "TargetKeyId", fx.key), nil)
		_, _, err := fx.w.call(0, "DeleteAlias", "", input("AliasName", "alias/a"))
		if code(err) != kmsapi.KMSInternalException {
			t.Errorf("DeleteAlias of an alias that exists returned %v, want KMSInternalException", err)
		}
	})
}

// announcedTermLog stays in a leader's term for as long as the node believes that it leads.
type announcedTermLog struct{ eventlog.Log }

func (l announcedTermLog) Term() uint64 {
	if lead := l.Leadership(); lead.Leader {
		return lead.Term
	}
	return l.Log.Term()
}
