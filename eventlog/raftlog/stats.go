package raftlog

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Values of Stats.Role.
const (
	RoleLeader    = "leader"
	RoleFollower  = "follower"
	RoleCandidate = "candidate"
	RoleNone      = "none" // the log is closed
)

// Stats holds this node's Raft metrics. Counters start at zero on Open.
type Stats struct {
	Role    string
	Term    uint64
	Last    uint64 // index of the last entry on this node's disk
	Commit  uint64 // highest index known to be committed
	Applied uint64 // highest index passed to the state machine
	// SinceContact is the time since the last contact with a leader, or 0 on the leader itself.
	SinceContact time.Duration
	HadContact   bool // this node is the leader or has had contact with one
	Voters       int
	Nonvoters    int

	Elections          uint64 // elections started by this node
	LeaderChanges      uint64 // leader changes observed by this node
	SnapshotsCreated   uint64
	SnapshotsInstalled uint64
	InFlight           int // appends in progress
	RecentTerms        int // new terms that this node has seen in the last minute
}

// counters holds the cumulative counts reported in Stats.
type counters struct {
	elections, leaders, snapshotsCreated, snapshotsInstalled atomic.Uint64

	terms recentTerms
}

// recentTerms remembers when this node saw each new term of the last minute.
type recentTerms struct {
	mu     sync.Mutex
	latest uint64
	seenAt []time.Time
}

// observe notes the current term. The first one is not new: the node started with it.
func (r *recentTerms) observe(term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest > 0 && term > r.latest {
		r.expire()
		r.seenAt = append(r.seenAt, time.Now())
	}
	r.latest = term
}

func (r *recentTerms) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expire()
	return len(r.seenAt)
}

func (r *recentTerms) expire() {
	r.seenAt = slices.DeleteFunc(r.seenAt, func(at time.Time) bool { return time.Since(at) > time.Minute })
}

// observe counts elections and leader changes. It runs on Raft's main goroutine.
func (c *counters) observe(o *raft.Observation) {
	switch data := o.Data.(type) {
	case raft.RaftState:
		if data == raft.Candidate {
			c.elections.Add(1)
		}
	case raft.LeaderObservation:
		if data.LeaderID != "" {
			c.leaders.Add(1)
		}
	}
}

// Stats returns the current Raft metrics.
func (l *Log) Stats() Stats {
	s := Stats{
		Role:               RoleNone,
		Term:               l.raft.CurrentTerm(),
		Last:               l.raft.LastIndex(),
		Commit:             l.raft.CommitIndex(),
		Applied:            l.raft.AppliedIndex(),
		Elections:          l.counters.elections.Load(),
		LeaderChanges:      l.counters.leaders.Load(),
		SnapshotsCreated:   l.counters.snapshotsCreated.Load(),
		SnapshotsInstalled: l.counters.snapshotsInstalled.Load(),
		InFlight:           len(l.appendSem),
		RecentTerms:        l.counters.terms.count(),
	}
	switch l.raft.State() {
	case raft.Leader:
		s.Role, s.HadContact = RoleLeader, true
	case raft.Follower:
		s.Role = RoleFollower
	case raft.Candidate:
		s.Role = RoleCandidate
	}
	if at := l.raft.LastContact(); s.Role != RoleLeader && !at.IsZero() {
		s.SinceContact, s.HadContact = time.Since(at), true
	}
	for _, member := range l.raft.GetConfiguration().Configuration().Servers { // latest configuration; does not block
		if member.Suffrage == raft.Voter {
			s.Voters++
		} else {
			s.Nonvoters++
		}
	}
	return s
}

// Last returns the Raft index and term at which this node's log ends, whether or not that entry is committed.
func (l *Log) Last() (index, term uint64) {
	stats := l.raft.Stats() // the only source of the term that does not wait for the disk
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(stats[key], 10, 64)
		return n
	}
	if number("last_snapshot_index") > number("last_log_index") {
		return number("last_snapshot_index"), number("last_snapshot_term")
	}
	return number("last_log_index"), number("last_log_term")
}
