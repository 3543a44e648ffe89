package memlog

import (
	"math/rand/v2"

	"github.com/meridian-kms/meridian/eventlog"
)

// Outcome selects the simulated result of an Append.
type Outcome int

// Possible outcomes of an Append.
const (
	Done       Outcome = iota // the entry is committed and Append succeeds
	NotLeader                 // ErrNotLeader: the leader is deposed before appending
	LostEntry                 // ErrUnknown: the entry is lost and the leader is deposed
	LostReply                 // ErrUnknown: the entry is committed and the leader is deposed
	LateCommit                // ErrUnknown: the entry commits at the next election
	NewTerm                   // ErrStale: the leader is re-elected after building the record
	numOutcomes
)

// QueueOutcomes queues outcomes for the leader's upcoming appends, in order.
func (g *Group) QueueOutcomes(outcomes ...Outcome) {
	defer g.lock()()
	g.next = append(g.next, outcomes...)
}

// FailRandomly makes each append fail with the given probability, unless QueueOutcomes has queued an outcome for
// it. Most failures depose the leader, so the test must call Elect. A nil source disables chaos.
func (g *Group) FailRandomly(source *rand.Rand, probability float64) {
	defer g.lock()()
	g.chaos, g.rate = source, probability
}

func (g *Group) outcome() Outcome {
	if len(g.next) > 0 {
		o := g.next[0]
		g.next = g.next[1:]
		return o
	}
	if g.chaos != nil && g.chaos.Float64() < g.rate {
		return NotLeader + Outcome(g.chaos.IntN(int(numOutcomes-NotLeader)))
	}
	return Done
}

// applyOutcome simulates outcome o for an entry appended by the leader.
func (g *Group) applyOutcome(o Outcome, entry []byte) (eventlog.Position, error) {
	var none eventlog.Position
	lose := func(err error) (eventlog.Position, error) {
		g.depose()
		g.announceLeader()
		return none, err
	}
	switch o {
	case NotLeader:
		return lose(eventlog.ErrNotLeader)
	case LostEntry:
		return lose(eventlog.ErrUnknown)
	case LostReply:
		g.commit(g.term, entry)
		return lose(eventlog.ErrUnknown)
	case LateCommit:
		g.lateCommits = append(g.lateCommits, eventlog.Entry{Term: g.term, Data: entry})
		return lose(eventlog.ErrUnknown)
	case NewTerm:
		g.elect(g.leader)
		return g.commit(g.term, entry)
	default:
		return g.commit(g.term, entry)
	}
}
