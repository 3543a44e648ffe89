// Package tuning lets a simulation lower the server's limits. Real limits are so high that a short test never
// reaches the code behind them, such as a full queue or a second page.
//
// Only the simulator's worker sets [Overrides]. It runs one cluster per process, and all nodes have the same limits.
package tuning

import "time"

// Overrides holds this process's limits. It must not change once a node has started.
var Overrides Limits

// Limits are those limits of the server whose value affects only its speed. A zero keeps the usual value. Those that
// safety depends on, such as the length of a read lease, are deliberately absent.
type Limits struct {
	RecordCommands int `json:"recordCommands,omitempty"` // commands per log record
	QueuedCommands int `json:"queuedCommands,omitempty"` // commands in the leader's queue
	RoundKeys      int `json:"roundKeys,omitempty"`      // keys per round of scheduled work or of shredding
	CachedKeys     int `json:"cachedKeys,omitempty"`     // key materials, and about as many keys, in a node's caches
	QueuedKeys     int `json:"queuedKeys,omitempty"`     // changed keys that anti-entropy remembers
	PendingWrites  int `json:"pendingWrites,omitempty"`  // log writes that replication has in flight
	DigestEntries  int `json:"digestEntries,omitempty"`  // keys per page of anti-entropy

	BarrierTimeout  time.Duration `json:"barrierTimeoutNanos,omitempty"`  // for a node to catch up before a read
	SessionTimeout  time.Duration `json:"sessionTimeoutNanos,omitempty"`  // for a node to reach a session token
	MessageTimeout  time.Duration `json:"messageTimeoutNanos,omitempty"`  // for another Region to respond
	ProposeTimeout  time.Duration `json:"proposeTimeoutNanos,omitempty"`  // to log another Region's message
	CompareInterval time.Duration `json:"compareIntervalNanos,omitempty"` // between rounds of anti-entropy
	ClockInterval   time.Duration `json:"clockIntervalNanos,omitempty"`   // between samples of the nodes' clocks
}

// Min returns the lower of two limits, or usual if lowered is not positive.
func Min[T int | time.Duration](lowered, usual T) T {
	if lowered <= 0 {
		return usual
	}
	return min(lowered, usual)
}

// MessageDelay returns how long to delay the next message to another Region. Later messages overtake it.
var MessageDelay = func() time.Duration { return 0 }
