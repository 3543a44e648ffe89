package lease

import (
	"testing"
	"time"
)

type roundTrips struct{ a, b, c time.Duration }

const silent = -1

// write announces n records. Nodes a, b and c acknowledge each after their round-trip times, which must not descend.
func (l *leader) write(n int, rtts roundTrips) {
	for range n {
		l.now += time.Millisecond
		msg := l.Announce(l.seq+1, Change{All: true}, l.now)
		for i, rtt := range []time.Duration{rtts.a, rtts.b, rtts.c} {
			if rtt >= 0 {
				l.now = msg.Stamp + rtt
				l.Receive(l.streams["abc"[i:i+1]], NodeMessage{Echo: msg.Stamp, Known: msg.Seq}, l.now)
			}
		}
	}
}

// grants reports whether a node's renewal succeeds. Like any renewal, it echoes a message that is not new.
func (l *leader) grants(id string) bool {
	return l.renew(id, LeaderMessage{Stamp: l.stamp, Seq: l.seq}) > 0
}

func TestSlowNodeGetsNoLease(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		writes int
		b, c   time.Duration
		want   bool
	}{
		"slow":                  {slowScore, 0, 100 * ms, false},
		"briefly slow":          {slowScore - 1, 0, 100 * ms, true},
		"within the margin":     {10, 0, lateMargin, true},
		"beside a slow node":    {10, 100 * ms, 240 * ms, true},
		"needed for a majority": {20, silent, 100 * ms, true},
	} {
		l := newLeader()
		l.write(tc.writes, roundTrips{b: tc.b, c: tc.c})
		if got := l.grants("c"); got != tc.want {
			t.Errorf("%s: c gets a lease: %t, want %t", name, got, tc.want)
		}
	}
}

func TestSlowNodeRecovers(t *testing.T) {
	l := newLeader()
	l.write(100, roundTrips{c: 100 * time.Millisecond}) // enough to fill the bucket, if each counted as a stall
	for i := range slowScore {
		if l.grants("c") {
			t.Fatalf("c got a lease after %d prompt acknowledgments, want %d", i, slowScore)
		}
		l.write(1, roundTrips{})
	}
	if !l.grants("c") {
		t.Error("c got no lease after it recovered")
	}
}

// Rule 6 holds for the lease that a node got before it became slow.
func TestWriteWaitsForLastLeaseOfSlowNode(t *testing.T) {
	l := newLeader()
	expiry := l.now + l.Remaining(l.streams["c"], l.now)
	l.write(slowScore, roundTrips{c: 100 * time.Millisecond})
	if l.grants("c") {
		t.Fatal("the slow node got a lease")
	}
	l.write(1, roundTrips{c: silent})
	if got, want := l.AnnounceWait(l.now), expiry-l.now; got != want {
		t.Errorf("the write waits for %v, want %v", got, want)
	}
}

// On a slow link, a renewal is often due, and then shares a message with the acknowledgment.
func TestLateAcknowledgmentWithRenewalCounts(t *testing.T) {
	l := newLeader()
	for range slowScore {
		l.write(1, roundTrips{c: silent})
		l.now += 100 * time.Millisecond
		l.Receive(l.streams["c"], NodeMessage{Sent: l.now, Echo: l.stamp, Known: l.seq}, l.now)
	}
	if l.grants("c") {
		t.Error("the slow node got a lease")
	}
}

// writeDuringStalls writes for the given time, while c alternates between stalling and running. It returns how long
// it took until c was refused a lease: 0 if it never was, and -1 if it got one again.
func (l *leader) writeDuringStalls(total, stall, run time.Duration) (deniedAfter time.Duration) {
	start := l.now
	for l.now-start < total {
		l.write(1, roundTrips{c: silent})
		queued := NodeMessage{Echo: l.stamp, Known: l.seq}
		l.write(int(stall/time.Millisecond), roundTrips{c: silent})
		l.Receive(l.streams["c"], queued, l.now)
		l.write(int(run/time.Millisecond), roundTrips{})
		granted := l.grants("c")
		if granted && deniedAfter > 0 {
			return -1
		}
		if !granted && deniedAfter == 0 {
			deniedAfter = l.now - start
		}
	}
	return deniedAfter
}

func TestStallingNodeGetsNoLease(t *testing.T) {
	const ms = time.Millisecond
	for name, tc := range map[string]struct {
		stall, run time.Duration
		wantLease  bool
	}{
		"CPU quota":            {80 * ms, 20 * ms, false},
		"bursts":               {400 * ms, 150 * ms, false},
		"half of the time":     {200 * ms, 200 * ms, false},
		"longer than a lease":  {1500 * ms, 150 * ms, false},
		"busy machine":         {100 * ms, 350 * ms, true},
		"rare, but very long":  {5 * time.Second, 5 * time.Second, true},
		"too short to be late": {lateMargin, 10 * ms, true},
	} {
		got := newLeader().writeDuringStalls(time.Minute, tc.stall, tc.run)
		switch {
		case got < 0:
			t.Errorf("%s: c regained its lease while it kept stalling", name)
		case tc.wantLease && got != 0:
			t.Errorf("%s: c lost its lease after %v", name, got)
		case !tc.wantLease && (got == 0 || got > 10*time.Second):
			t.Errorf("%s: c lost its lease after %v (0 means never), want at most 10s", name, got)
		}
	}
}

func TestStallingNodeRecovers(t *testing.T) {
	l := newLeader()
	l.writeDuringStalls(time.Minute, 400*time.Millisecond, 10*time.Millisecond)
	l.write(3900, roundTrips{}) // each takes a millisecond
	if l.grants("c") {
		t.Error("c got a lease 3.9s after its last stall")
	}
	l.write(100, roundTrips{})
	if !l.grants("c") {
		t.Error("c got no lease 4s after its last stall")
	}
}

// Under a tight CPU quota, a node may acknowledge only one or two writes between stalls.
func TestConsecutiveStallsAddUp(t *testing.T) {
	l := newLeader()
	for range 30 {
		l.write(1, roundTrips{c: 60 * time.Millisecond})
		l.write(1, roundTrips{c: 100 * time.Millisecond})
		l.write(100, roundTrips{})
	}
	if l.grants("c") {
		t.Error("c got a lease although writes waited for it for 60% of the time")
	}
}

// The writes that were announced during one stall are acknowledged together.
func TestQueuedAcknowledgmentsCountOnce(t *testing.T) {
	l := newLeader()
	for range 30 {
		var queued []NodeMessage
		for range 200 {
			l.write(1, roundTrips{c: silent})
			queued = append(queued, NodeMessage{Echo: l.stamp, Known: l.seq})
		}
		for _, ack := range queued {
			l.Receive(l.streams["c"], ack, l.now)
		}
		l.write(800, roundTrips{})
	}
	if !l.grants("c") {
		t.Error("c got no lease although it stalled for only 20% of the time")
	}
}
