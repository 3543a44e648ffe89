package protocol

import (
	"encoding/binary"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// Clone returns an independent copy of c, so that a model checker can follow several continuations
// of one history.
func (c *Checker) Clone() *Checker {
	clone := *c
	clone.records, clone.used, clone.findings = slices.Clone(c.records), slices.Clone(c.used), nil
	clone.members = make([]*member, len(c.members))
	for i, m := range c.members {
		copied := *m
		copied.statuses, copied.lost = slices.Clip(m.statuses), slices.Clone(m.lost)
		clone.members[i] = &copied
	}
	return &clone
}

// Fingerprint hashes the parts of the history that decide which invariants apply, such as forced
// promotions and lost key material. It omits the Regions' current states and the lists of past key
// records and replica status reports.
func (c *Checker) Fingerprint() uint64 {
	const (
		fnvOffset   = 14695981039346656037
		fnvPrime    = 1099511628211
		goldenRatio = 0x9e3779b97f4a7c15
	)
	// This is FNV-1a on 64-bit words, with a shift that lets the high bits affect the low ones.
	hash := uint64(fnvOffset)
	add := func(v uint64) {
		hash = (hash ^ v) * fnvPrime
		hash ^= hash >> 32
	}
	addFlags := func(flags ...bool) {
		var bits uint64
		for i, set := range flags {
			if set {
				bits |= 1 << i
			}
		}
		add(bits)
	}
	addSet := func(ids []family.MaterialID) {
		var sum uint64 // independent of the order of ids
		for i := range ids {
			v := binary.LittleEndian.Uint64(ids[i][:])
			sum += v * (v + goldenRatio) // not linear, so that sets with equal sums of IDs still differ
		}
		add(sum)
	}
	addFlags(c.forced, c.diverged, c.restored)
	addSet(c.used)
	for _, m := range c.members {
		addFlags(m.fenced, m.rejoining, m.logGap)
		addSet(m.lost)
	}
	return hash
}
