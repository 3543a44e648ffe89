package lease

import "time"

// Every write waits for every lease holder, so the leader grants no lease to a node that is much slower than a
// majority. That only withholds new leases, and never shortens a wait for one that was granted.
const (
	// An acknowledgment is late if it takes lateMargin more than twice the round-trip time of a majority.
	lateMargin = 50 * time.Millisecond
	// slowScore is the surplus of late acknowledgments that makes a node slow, and of prompt ones that ends that.
	slowScore = 3
)

// pace tracks how promptly a node acknowledges the leader's messages.
type pace struct {
	known uint64        // latest announced log record that it has acknowledged
	rtt   time.Duration // latest round-trip time
	score int           // from 0 to slowScore
	slow  bool          // score has reached slowScore since it was last 0
}

// updatePace takes a round-trip time from a, if the node sent a as soon as it received the message that a echoes.
func (l *Lessor) updatePace(p *pace, a NodeMessage, now time.Duration) {
	periodic := a.Sent != 0 && a.Known <= p.known
	if periodic || len(l.members) == 0 {
		return
	}
	p.known = a.Known
	p.rtt = now - a.Echo

	late := p.rtt > lateMargin && p.rtt > 2*l.majorityRTT(now)+lateMargin // the first test spares most writes a sort
	if late {
		p.score = min(p.score+1, slowScore)
	} else {
		p.score = max(p.score-1, 0)
	}
	switch p.score {
	case 0:
		p.slow = false
	case slowScore:
		p.slow = true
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
