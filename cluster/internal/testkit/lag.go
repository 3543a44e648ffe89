package testkit

import (
	"math/rand/v2"
	"time"
)

// DelayApplies returns a hook for node.Machine.OnWrite that delays each batch of committed entries by a random time,
// and then calls next, which may be nil. Without it, all nodes apply a write at the same virtual instant, so reads
// are seldom stale and a missing read barrier goes unnoticed.
func DelayApplies(next func(op string)) func(op string) {
	return func(op string) {
		if op == "apply" {
			time.Sleep(rand.N(20 * time.Millisecond))
		}
		if next != nil {
			next(op)
		}
	}
}
