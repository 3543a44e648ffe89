package lease

import (
	"cmp"
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// The simulation models one Region deterministically in virtual time: nodes with drifting clocks, a
// simplified Raft log that commits in one step, and client requests.

const (
	keys     = 3 // number of keys; as a key index, it means all keys
	maxNodes = 7 // five start as members, of which three are voters
)

// record is a log record that changes either a key or the membership.
type record struct {
	seq, key int
	members  []Member // new membership; nil if unchanged
}

// process is one run of a simulated node.
type process struct {
	id          int
	side        int           // side of the network partition
	rate        int64         // clock drift in parts per million
	offset      time.Duration // clock offset
	latency     time.Duration // extra delay of the lease messages that it receives
	down        bool
	pausedUntil time.Duration // the process is paused until this time
	term        uint64        // latest known Raft term
	leader      int           // leader of term, or -1 if unknown
	applied     int
	applyLag    time.Duration // how long it takes to apply a record as a follower, until the faults end
	commit      int           // commit index; maintained only on the leader
	lessee      *Lessee
	holder      *Holder      // never nil
	conn        *leaseConn   // connection to the leader, if any
	lead        *leaderState // nil unless it leads and has applied earlier terms
}

// leaderState is a leader's state for one term.
type leaderState struct {
	term  uint64
	lease *Lessor
	conns []*leaseConn
	busy  bool // a write or membership change is in flight
}

// leaseConn is a connection from a node to a leader. Messages sent before it broke may still
// arrive.
type leaseConn struct {
	node, leader     *process
	term             uint64
	broken           bool
	stream           Stream
	toLeader, toNode []func() // messages in flight
}

type event struct {
	at time.Duration
	n  int      // insertion order, to break ties
	on *process // process that must be running; nil for global events
	f  func()
}

// queue is a min-heap of events ordered by time.
type queue []event

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, j int) bool { return cmp.Or(cmp.Compare(q[i].at, q[j].at), q[i].n-q[j].n) < 0 }
func (q queue) Swap(i, j int)      { q[i], q[j] = q[j], q[i] }
func (q *queue) Push(e any)        { *q = append(*q, e.(event)) }
func (q *queue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last], *q = event{}, (*q)[:last]
	return e
}

type simulation struct {
	*rand.Rand
	now         time.Duration
	queue       queue
	pushed      int // number of events scheduled so far
	nodes       [maxNodes]*process
	term        uint64 // latest Raft term
	log         []record
	members     []Member
	removed     [maxNodes]bool
	uncommitted *record // appended record that the next leader may or may not commit
	odds        int     // 1 in odds messages or steps is delayed or lost; 0 disables faults
	frozen      bool    // clocks stop while their process is paused
	nested      bool    // maybePause is running
	observed    int     // latest log record that any client has observed
	stale       string  // description of the first stale read
	reads       int     // completed reads
	writes      int     // completed writes
	leaseMisses int     // reads attempted without a lease
}

func newSimulation(seed uint64) *simulation {
	w := &simulation{Rand: rand.New(rand.NewPCG(seed, 1)), odds: 40 << (seed % 6)}
	for id := range 5 {
		w.members = append(w.members, Member{name(id), id < 3})
		w.addNode(id)
	}
	return w
}

// addNode starts a new node with a random clock offset and drift. Some nodes also apply records late, because a
// wrong lease causes a stale read only on a node that is behind.
func (sim *simulation) addNode(id int) {
	p := process{id: id, rate: sim.Int64N(9000) - 4500, offset: time.Second + sim.upTo(1e15)}
	if sim.odds > 0 && sim.IntN(2) == 0 {
		p.applyLag = sim.upTo(Length / 2)
	}
	sim.start(p)
}

func name(id int) string { return fmt.Sprint("n", id) }

func (sim *simulation) member(id int) (m Member, ok bool) {
	i := slices.IndexFunc(sim.members, func(m Member) bool { return m.ID == name(id) })
	if i < 0 {
		return m, false
	}
	return sim.members[i], true
}

// start starts a process from the persistent state of the previous one.
func (sim *simulation) start(prev process) {
	p := &prev
	p.down, p.leader, p.lead, p.conn = false, -1, nil, nil
	p.applied -= min(p.applied, sim.IntN(3)) // unsynced applied state may be lost
	p.lessee = NewLessee(sim.clock(p))
	p.holder = p.lessee.Open(p.term)
	sim.nodes[p.id] = p
	sim.renew(p)
}

func (sim *simulation) clock(p *process) time.Duration {
	return sim.now + sim.now/1000*time.Duration(p.rate)/1000 + p.offset
}

func (sim *simulation) push(d time.Duration, p *process, f func()) {
	sim.pushed++
	heap.Push(&sim.queue, event{sim.now + d, sim.pushed, p, f})
}

// run processes events up to the given time, stopping early on a stale read.
func (sim *simulation) run(until time.Duration) {
	for sim.stale == "" && len(sim.queue) > 0 && sim.queue[0].at <= until {
		e := heap.Pop(&sim.queue).(event)
		sim.now = max(sim.now, e.at)
		if p := e.on; p != nil && p.pausedUntil > sim.now {
			sim.push(p.pausedUntil-sim.now+sim.upTo(5*time.Millisecond), p, e.f)
		} else if p == nil || !p.down {
			e.f()
		}
	}
	sim.now = max(sim.now, until)
}

func (sim *simulation) upTo(d time.Duration) time.Duration {
	return time.Duration(sim.Int64N(int64(d)))
}

func (sim *simulation) shouldFail() bool { return sim.odds > 0 && sim.IntN(sim.odds) == 0 }

// after schedules f on p after d plus jitter, and occasionally after a long stall.
func (sim *simulation) after(p *process, d time.Duration, f func()) {
	if sim.shouldFail() {
		d += sim.upTo(2 * Length)
	}
	sim.push(d+sim.upTo(50*time.Microsecond), p, f)
}

// maybePause occasionally runs other events in the middle of a read on p, and may pause p. It always does the
// former while p is connecting, so that the first grant can arrive during the read.
func (sim *simulation) maybePause(p *process) {
	if sim.nested || sim.odds == 0 {
		return
	}
	sim.nested = true
	switch {
	case sim.IntN(30) == 0:
		if sim.IntN(2) == 0 {
			p.pausedUntil = sim.now + sim.upTo(2*Length)
		}
		sim.run(max(sim.now, p.pausedUntil) + sim.upTo(time.Millisecond<<sim.IntN(9)))
	case p.holder.echo == 0:
		sim.run(sim.now + sim.upTo(2*time.Millisecond))
	}
	sim.nested = false
}

// wait polls left and calls f once it returns 0, unless p has lost leadership.
func (sim *simulation) wait(p *process, s *leaderState, left func(now time.Duration) time.Duration, f func()) {
	if p.lead != s {
		return
	}
	if left(sim.clock(p)) == 0 {
		f()
		return
	}
	sim.after(p, min(left(sim.clock(p)), 2*time.Millisecond), func() { sim.wait(p, s, left, f) })
}

// reaches reports whether two nodes are on the same side of the partition.
func (sim *simulation) reaches(a, b *process) bool { return a == b || a.side == b.side }

// send runs f on another node after a network delay, unless the message is lost.
func (sim *simulation) send(from, to *process, f func()) {
	if sim.reaches(from, to) && !sim.shouldFail() {
		sim.push(100*time.Microsecond+sim.upTo(300*time.Microsecond), to, f)
	}
}

// transmit sends a message on a lease connection. As with TCP, messages arrive in order, and a
// partition delays them rather than dropping them.
func (sim *simulation) transmit(l *leaseConn, back bool, f func()) {
	if l.broken {
		return
	}
	from, to, direction := l.node, l.leader, &l.toLeader
	if back {
		from, to, direction = l.leader, l.node, &l.toNode
	}
	*direction = append(*direction, f)
	d := 50*time.Microsecond + sim.upTo(300*time.Microsecond)
	if from != to {
		d += to.latency
	}
	if sim.shouldFail() {
		d += sim.upTo(2 * Length)
	}
	var arrive func()
	arrive = func() {
		if !sim.reaches(from, to) {
			sim.push(5*time.Millisecond, to, arrive)
			return
		}
		first := (*direction)[0]
		*direction = (*direction)[1:]
		first()
	}
	sim.push(d, to, arrive)
}
