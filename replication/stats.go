package replication

import (
	"crypto/sha256"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Stats holds a Relay's cumulative counters.
type Stats struct {
	Sent        uint64 // requests sent, including probes and digests
	Responses   uint64
	Received    uint64 // authenticated requests served
	Rejected    uint64 // local requests that a peer rejected
	Poison      uint64 // forged or malformed messages received
	Resealed    uint64 // received messages whose key material could not be decrypted
	Rewrapped   uint64 // key materials received and rewrapped
	Comparisons uint64 // anti-entropy rounds initiated
	Differing   uint64 // keys that anti-entropy found out of sync
}

type counters struct {
	sent, responses, received, rejected, poison, resealed, rewrapped, digests, differing atomic.Uint64
}

// Stats returns the Relay's current counters.
func (r *Relay) Stats() Stats {
	c := &r.counters
	return Stats{
		Sent: c.sent.Load(), Responses: c.responses.Load(), Received: c.received.Load(), Rejected: c.rejected.Load(),
		Poison: c.poison.Load(), Resealed: c.resealed.Load(), Rewrapped: c.rewrapped.Load(),
		Comparisons: c.digests.Load(), Differing: c.differing.Load(),
	}
}

// maxPoison is the number of recent poison messages that are remembered.
const maxPoison = 64

// Poison describes a poison message: one that was rejected as forged or malformed. The content is
// not kept.
type Poison struct {
	At     time.Time
	Src    string // source Region according to the bus; not authenticated
	Kind   Kind
	Reason string
	SHA256 [32]byte // hash of the envelope
}

// poisons holds the most recent poison messages, oldest first.
type poisons struct {
	mu   sync.Mutex
	list []Poison
}

// Poison returns the most recent forged or malformed messages, oldest first.
func (r *Relay) Poison() []Poison {
	r.poisons.mu.Lock()
	defer r.poisons.mu.Unlock()
	return slices.Clone(r.poisons.list)
}

// recordInvalid counts, logs and remembers a forged or malformed message.
func (r *Relay) recordInvalid(src string, kind Kind, envelope []byte, reason error) {
	r.counters.poison.Add(1)
	p := Poison{At: time.Now(), Src: src, Kind: kind, Reason: reason.Error(), SHA256: sha256.Sum256(envelope)}
	r.log.Warn("rejected a forged or malformed replication message", "from", src, "kind", kind, "reason", p.Reason)
	r.poisons.mu.Lock()
	defer r.poisons.mu.Unlock()
	if len(r.poisons.list) == maxPoison {
		r.poisons.list = slices.Delete(r.poisons.list, 0, 1)
	}
	r.poisons.list = append(r.poisons.list, p)
}
