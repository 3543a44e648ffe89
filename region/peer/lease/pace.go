package lease

import "time"

// Every write waits for every lease holder, so the leader grants no lease to a node that is much slower than a
// majority. That only withholds new leases, and never shortens a wait for one that was granted.
const (
	// An acknowledgment is late if it takes lateMargin more than twice the round-trip time of a majority.
	lateMargin = 50 * time.Millisecond
	// slowScore is the surplus of late acknowledgments that makes a node slow, and of prompt ones that ends that.
	slowScore = 3

	// A node that stalls in bursts, as under a CPU quota, is prompt in between, so its score stays low. Its stalls
	// fill a leaky bucket, which drains at 1/stallShare of the elapsed time. Only a node that stalls for more than
	// that share of the time can fill it, which spares a healthy node on a busy machine.
	stallShare = 4
	// stallCapacity is the size of the bucket. A node is slow from when it is full until it is half empty.
	stallCapacity = 2 * Length
)

// pace tracks how promptly a node acknowledges the leader's messages.
type pace struct {
	known      uint64        // latest announced log record that it has acknowledged
	rtt        time.Duration // latest round-trip time
	measuredAt time.Duration

	score   int  // from 0 to slowScore
	lagging bool // score has reached slowScore since it was last 0

	burst    time.Duration // what the late acknowledgments since the last prompt one have added to stalled
	stalled  time.Duration // level of the leaky bucket
	stalling bool          // the bucket has been full since it was last half empty
}

// slow reports whether the node must get no lease.
func (p *pace) slow() bool { return p.lagging || p.stalling }

// updatePace takes a round-trip time from m, if the node sent m as soon as it received the message that m echoes.
func (l *Lessor) updatePace(p *pace, m NodeMessage, now time.Duration) {
	periodic := m.Sent != 0 && m.Known <= p.known
	if periodic || len(l.members) == 0 {
		return
	}
	p.known = m.Known
	p.rtt = now - m.Echo

	late := p.rtt > lateMargin && p.rtt > 2*l.majorityRTT(now)+lateMargin // the first test spares most writes a sort
	p.updateScore(late)
	p.updateStalls(late, now)
}

func (p *pace) updateScore(late bool) {
	if late {
		p.score = min(p.score+1, slowScore)
	} else {
		p.score = max(p.score-1, 0)
	}
	switch p.score {
	case 0:
		p.lagging = false
	case slowScore:
		p.lagging = true
	}
}

// updateStalls adds the time that a write waited for a late acknowledgment to the bucket. Consecutive late ones add at
// most one lease, so a node that is always slow does not fill it, and regains its lease as soon as its score allows.
func (p *pace) updateStalls(late bool, now time.Duration) {
	elapsed := now - p.measuredAt
	p.measuredAt = now
	p.stalled = max(p.stalled-elapsed/stallShare, 0)
	if late {
		wait := min(p.rtt, elapsed, Length-p.burst) // messages that were queued together count once
		p.burst += wait
		p.stalled = min(p.stalled+wait, stallCapacity)
	} else {
		p.burst = 0
	}

	switch {
	case p.stalled == stallCapacity:
		p.stalling = true
	case p.stalled <= stallCapacity/2:
		p.stalling = false
	}
}

// majorityRTT returns the time within which a majority of the voters acknowledges a message.
func (l *Lessor) majorityRTT(now time.Duration) time.Duration {
	rtts := l.sortedByVoter(func(n *node) time.Duration {
		if silence := now - n.acked; silence > Length { // its last round trip no longer counts
			return silence
		}
		return n.pace.rtt
	})
	return rtts[len(rtts)/2]
}
