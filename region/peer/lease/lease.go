package lease

import "time"

// Length is the maximum duration of a read lease without renewal.
const Length = time.Second

// Renew is the interval between lease renewal requests.
const Renew = Length / 5

// Stripes is the number of hash buckets for keys and aliases. A read waits only for announced log
// records that change one of its stripes.
const Stripes = 1024

// withDrift extends d by 2%, to cover clocks whose rates differ by up to 1%.
func withDrift(d time.Duration) time.Duration { return d + d/50 }

// Change lists the stripes (hash buckets of keys and aliases) that a log record modifies.
type Change struct {
	_       struct{} `cbor:",toarray"`
	All     bool     // the record may change any stripe
	Stripes []uint16 // indexes below Stripes; ignored if All is set
}

// NodeMessage is an acknowledgment or renewal request from a node to its leader. Times are on the
// node's monotonic clock unless noted.
type NodeMessage struct {
	_     struct{}      `cbor:",toarray"`
	Echo  time.Duration // latest LeaderMessage.Stamp received (leader's clock)
	Known uint64        // latest announced log record received
	Sent  time.Duration // send time of a renewal request; 0 if not renewing
	Heard time.Duration // minimum time since contact with a leader of an earlier term
	Over  bool          // the node has given up its lease
}

// LeaderMessage is sent by the leader to a node, to announce an upcoming log record or to grant a
// read lease.
type LeaderMessage struct {
	_      struct{}      `cbor:",toarray"`
	Stamp  time.Duration // send time on the leader's clock; strictly increasing
	Seq    uint64        // latest announced log record
	Change Change        // stripes modified by record Seq
	Sent   time.Duration // echo of the renewal's NodeMessage.Sent; 0 if not a grant
	Left   time.Duration // lease duration, measured from Sent
}
