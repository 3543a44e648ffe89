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
func (w *simulation) addNode(id int) {
	p := process{id: id, rate: w.Int64N(9000) - 4500, offset: time.Second + w.upTo(1e15)}
	if w.odds > 0 && w.IntN(2) == 0 {
		p.applyLag = w.upTo(Length / 2)
	}
	w.start(p)
}

func name(id int) string { return fmt.Sprint("n", id) }

func (w *simulation) member(id int) (m Member, ok bool) {
	i := slices.IndexFunc(w.members, func(m Member) bool { return m.ID == name(id) })
	if i < 0 {
		return m, false
	}
	return w.members[i], true
}

// start starts a process from the persistent state of the previous one.
func (w *simulation) start(prev process) {
	p := &prev
	p.down, p.leader, p.lead, p.conn = false, -1, nil, nil
	p.applied -= min(p.applied, w.IntN(3)) // unsynced applied state may be lost
	p.lessee = NewLessee(w.clock(p))
	p.holder = p.lessee.Open(p.term)
	w.nodes[p.id] = p
	w.renew(p)
}

func (w *simulation) clock(p *process) time.Duration {
	return w.now + w.now/1000*time.Duration(p.rate)/1000 + p.offset
}

func (w *simulation) push(d time.Duration, p *process, f func()) {
	w.pushed++
	heap.Push(&w.queue, event{w.now + d, w.pushed, p, f})
}

// run processes events up to the given time, stopping early on a stale read.
func (w *simulation) run(until time.Duration) {
	for w.stale == "" && len(w.queue) > 0 && w.queue[0].at <= until {
		e := heap.Pop(&w.queue).(event)
		w.now = max(w.now, e.at)
		if p := e.on; p != nil && p.pausedUntil > w.now {
			w.push(p.pausedUntil-w.now+w.upTo(5*time.Millisecond), p, e.f)
		} else if p == nil || !p.down {
			e.f()
		}
	}
	w.now = max(w.now, until)
}

func (w *simulation) upTo(d time.Duration) time.Duration { return time.Duration(w.Int64N(int64(d))) }

func (w *simulation) shouldFail() bool { return w.odds > 0 && w.IntN(w.odds) == 0 }

// after schedules f on p after d plus jitter, and occasionally after a long stall.
func (w *simulation) after(p *process, d time.Duration, f func()) {
	if w.shouldFail() {
		d += w.upTo(2 * Length)
	}
	w.push(d+w.upTo(50*time.Microsecond), p, f)
}

// maybePause occasionally runs other events in the middle of a read on p, and may pause p. It always does the
// former while p is connecting, so that the first grant can arrive during the read.
func (w *simulation) maybePause(p *process) {
	if w.nested || w.odds == 0 {
		return
	}
	w.nested = true
	switch {
	case w.IntN(30) == 0:
		if w.IntN(2) == 0 {
			p.pausedUntil = w.now + w.upTo(2*Length)
		}
		w.run(max(w.now, p.pausedUntil) + w.upTo(time.Millisecond<<w.IntN(9)))
	case p.holder.echo == 0:
		w.run(w.now + w.upTo(2*time.Millisecond))
	}
	w.nested = false
}

// wait polls left and calls f once it returns 0, unless p has lost leadership.
func (w *simulation) wait(p *process, r *leaderState, left func(now time.Duration) time.Duration, f func()) {
	if p.lead != r {
		return
	}
	if left(w.clock(p)) == 0 {
		f()
		return
	}
	w.after(p, min(left(w.clock(p)), 2*time.Millisecond), func() { w.wait(p, r, left, f) })
}

// reaches reports whether two nodes are on the same side of the partition.
func (w *simulation) reaches(a, b *process) bool { return a == b || a.side == b.side }

// send runs f on another node after a network delay, unless the message is lost.
func (w *simulation) send(from, to *process, f func()) {
	if w.reaches(from, to) && !w.shouldFail() {
		w.push(100*time.Microsecond+w.upTo(300*time.Microsecond), to, f)
	}
}

// transmit sends a message on a lease connection. As with TCP, messages arrive in order, and a
// partition delays them rather than dropping them.
func (w *simulation) transmit(l *leaseConn, back bool, f func()) {
	if l.broken {
		return
	}
	from, to, direction := l.node, l.leader, &l.toLeader
	if back {
		from, to, direction = l.leader, l.node, &l.toNode
	}
	*direction = append(*direction, f)
	d := 50*time.Microsecond + w.upTo(300*time.Microsecond)
	if from != to {
		d += to.latency
	}
	if w.shouldFail() {
		d += w.upTo(2 * Length)
	}
	var arrive func()
	arrive = func() {
		if !w.reaches(from, to) {
			w.push(5*time.Millisecond, to, arrive)
			return
		}
		first := (*direction)[0]
		*direction = (*direction)[1:]
		first()
	}
	w.push(d, to, arrive)
}
