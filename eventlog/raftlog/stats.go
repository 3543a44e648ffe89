package raftlog

import (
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
	Heard        bool // this node is the leader or has had contact with one
	Voters       int
	Nonvoters    int

	Elections      uint64 // elections started by this node
	LeaderChanges  uint64 // leader changes observed by this node
	SnapshotsMade  uint64 // snapshots created from local state
	SnapshotsTaken uint64 // snapshots received from a leader and installed
	InFlight       int    // appends in progress
}

// counters holds the cumulative counts reported in Stats.
type counters struct{ elections, leaders, snapshotsCreated, snapshotsInstalled atomic.Uint64 }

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
		Role:           RoleNone,
		Term:           l.raft.CurrentTerm(),
		Last:           l.raft.LastIndex(),
		Commit:         l.raft.CommitIndex(),
		Applied:        l.raft.AppliedIndex(),
		Elections:      l.counters.elections.Load(),
		LeaderChanges:  l.counters.leaders.Load(),
		SnapshotsMade:  l.counters.snapshotsCreated.Load(),
		SnapshotsTaken: l.counters.snapshotsInstalled.Load(),
		InFlight:       len(l.appendSem),
	}
	switch l.raft.State() {
	case raft.Leader:
		s.Role, s.Heard = RoleLeader, true
	case raft.Follower:
		s.Role = RoleFollower
	case raft.Candidate:
		s.Role = RoleCandidate
	}
	if at := l.raft.LastContact(); s.Role != RoleLeader && !at.IsZero() {
		s.SinceContact, s.Heard = time.Since(at), true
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
