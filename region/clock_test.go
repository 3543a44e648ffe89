package region_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

const hours = int64(time.Hour / time.Millisecond)

// advance raises the clock offset on the leader, then waits until every node has applied it and no
// scheduled work is overdue.
func (fx *fixture) advance(leader int, offset int64) {
	fx.t.Helper()
	ctx, cancel := context.WithTimeout(fx.t.Context(), 10*time.Second)
	defer cancel()
	if err := fx.nodes[leader].AdvanceClock(ctx, offset); err != nil {
		fx.t.Fatal(err)
	}
	for _, n := range fx.nodes {
		until(ctx, func() bool { c := n.ReadClock(); return c.Offset == offset && !c.Overdue })
	}
	if ctx.Err() != nil {
		fx.t.Fatalf("not every node reached %v", time.Duration(offset)*time.Millisecond)
	}
}

func TestAdvanceClockRunsDueWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t, time.Hour) // the leader's wall clock is an hour fast
		fx.lead(0)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{}`, &created)
		key := fmt.Sprintf(`{"KeyId":%q}`, *created.KeyMetadata.KeyId)
		fx.do(0, "ScheduleKeyDeletion", fmt.Sprintf(`{"KeyId":%q,"PendingWindowInDays":7}`, *created.KeyMetadata.KeyId), nil)

		fx.advance(0, 6*24*hours)
		var described kmsapi.DescribeKeyResponse
		fx.do(2, "DescribeKey", key, &described)
		if got := *described.KeyMetadata.KeyState; got != kmsapi.KeyStatePendingDeletion {
			t.Errorf("after 6 of 7 days the key is %s", got)
		}
		c := fx.nodes[1].ReadClock()
		if c.Next == nil || c.Next.Description != "deletion" || c.Next.Ref.KeyID != *created.KeyMetadata.KeyId {
			t.Fatalf("after 6 of 7 days the next work is %+v", c.Next)
		}
		if left := c.Next.At - c.Now; left > 24*hours+60_000 || left < 24*hours-60_000 {
			t.Errorf("%v until deletion, want one day", time.Duration(left)*time.Millisecond)
		}

		fx.advance(0, 7*24*hours)
		for i := range 3 {
			if _, _, err := fx.call(i, "DescribeKey", "", key); code(err) != kmsapi.NotFoundException {
				t.Errorf("node %d after 7 days: %v", i+1, err)
			}
		}
		if c := fx.nodes[0].ReadClock(); c.Next != nil {
			t.Errorf("next scheduled work is %+v, want none", c.Next)
		}
	})
}

// The clock offset is replicated, so it survives a leader change and never decreases.
func TestClockOffsetSurvivesFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		offset := 30 * 24 * hours
		fx.advance(0, offset)
		if err := fx.nodes[1].AdvanceClock(t.Context(), 31*24*hours); !errors.Is(err, eventlog.ErrNotLeader) {
			t.Errorf("AdvanceClock on a follower returned %v, want ErrNotLeader", err)
		}
		fx.lead(1)
		until(t.Context(), func() bool { return fx.nodes[1].AdvanceClock(t.Context(), 0) == nil })
		seq := fx.nodes[1].Store.Applied().Seq
		for _, smaller := range []int64{offset, offset - 1} {
			if err := fx.nodes[1].AdvanceClock(t.Context(), smaller); err != nil {
				t.Errorf("offset %d after %d: %v", smaller, offset, err)
			}
		}
		if got := fx.nodes[1].Store.Applied().Seq; got != seq {
			t.Errorf("no-op offsets appended %d log records", got-seq)
		}
		if err := fx.nodes[1].AdvanceClock(t.Context(), -1); code(err) != kmsapi.ValidationException {
			t.Errorf("a negative offset: %v", err)
		}
		var created kmsapi.CreateKeyResponse
		fx.do(1, "CreateKey", `{}`, &created)
		at := time.UnixMilli(int64(*created.KeyMetadata.CreationDate))
		if d := time.Until(at) - 30*24*time.Hour; d.Abs() > time.Minute {
			t.Errorf("creation date %v differs from now+30d by %v", at, d)
		}
	})
}

// Stored responses for retries expire after 15 minutes of Region time.
func TestStoredResponsesExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fx := newFixture(t)
		fx.lead(0)
		create := func(invocation string) string {
			out, _, err := fx.call(0, "CreateKey", invocation, `{}`)
			if err != nil {
				t.Fatal(err)
			}
			return keyID(t, out)
		}
		first := create("one")
		fx.advance(0, hours/4-60_000)
		create("two")
		if again := create("one"); again != first {
			t.Errorf("retry after 14 minutes created key %s, want %s", again, first)
		}
		fx.advance(0, hours/4+60_000)
		create("three")
		if again := create("one"); again == first {
			t.Error("stored response did not expire after 16 minutes")
		}
	})
}

// laggingRelay is a fake Relay with one update that the lag profile delays.
type laggingRelay struct {
	recordingRelay
	dueMillis int64
}

func (r *laggingRelay) Lag() []relay.Lag {
	return []relay.Lag{{To: "eu-west-1", LinkUp: true, NextDueMillis: r.dueMillis}}
}

// An update stays due while its link's window is full. A clock advance would keep stepping to that time.
func TestNextWorkIsInTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lagging := &laggingRelay{dueMillis: time.Now().Add(time.Minute).UnixMilli()}
		fx := newFixtureWith(t, fixtureConfig{
			place: place, regions: []string{place.Region, "eu-west-1"}, logger: slog.New(slog.DiscardHandler),
			relay: func(replication.Region) region.Relay { return lagging },
		})
		fx.lead(0)
		if next := fx.nodes[0].ReadClock().Next; next == nil || next.At != lagging.dueMillis {
			t.Errorf("the next work is %+v, want the delayed update", next)
		}
		time.Sleep(time.Until(time.UnixMilli(lagging.dueMillis)))
		if next := fx.nodes[0].ReadClock().Next; next != nil {
			t.Errorf("the next work is %+v, want none", next)
		}
	})
}
