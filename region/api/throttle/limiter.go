package throttle

import (
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// maxBuckets bounds the number of token buckets. Idle buckets are evicted first, since a refilled
// bucket is equivalent to a new one.
const maxBuckets = 16_384

// Limiter enforces request quotas on one node.
type Limiter struct {
	profile Profile
	now     func() time.Time

	mu      sync.Mutex
	share   float64 // this node's fraction of the Region's rate
	buckets map[bucketKey]*bucket
}

// bucketKey identifies a token bucket.
type bucketKey struct {
	id    string // account ID or custom key store ID
	quota Quota
}

// bucket is a token bucket. A nil bucket is unlimited.
type bucket struct {
	tokens  float64
	updated time.Time // time of the last refill
}

// New returns a Limiter for one node in a Region of the given size. now must be monotonic.
func New(p Profile, nodes int, now func() time.Time) *Limiter {
	l := &Limiter{profile: p, now: now, buckets: map[bucketKey]*bucket{}}
	l.SetNodes(nodes)
	return l
}

// SetNodes updates the Region's node count, which determines this node's share of each rate.
func (l *Limiter) SetNodes(nodes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.share = 1 / float64(max(nodes, 1))
}

// Admit counts a request against the account's full quota, and returns ThrottlingException if the
// quota is exhausted. Use it for requests that only the leader serves.
func (l *Limiter) Admit(id string, op *kmsapi.Operation, in kmsapi.Input) *kmsapi.Error {
	first, second := QuotasOf(op, in)
	return l.admit(bucketKey{id, first}, bucketKey{id, second}, false)
}

// AdmitShare is like Admit but enforces only this node's fraction of the quota, which is split
// equally among the Region's nodes. stores lists the IDs of the custom key stores, at most two,
// whose keys the request uses.
func (l *Limiter) AdmitShare(id string, op *kmsapi.Operation, in kmsapi.Input, stores ...string) *kmsapi.Error {
	first, second := QuotasOf(op, in)
	counted := [2]bucketKey{{id, first}, {id, second}}
	for i, store := range stores {
		counted[i] = bucketKey{store, CustomKeyStore}
	}
	if len(stores) == 1 && op.Name == "ReEncrypt" { // the other key is not in a custom key store
		counted[1] = bucketKey{id, Symmetric}
	}
	return l.admit(counted[0], counted[1], true)
}

func (l *Limiter) admit(first, second bucketKey, shared bool) *kmsapi.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	share := 1.0
	if shared {
		share = l.share
	}
	a, b := l.bucket(first, share), l.bucket(second, share)
	if !a.hasToken() || !b.hasToken() { // take from both buckets or neither
		return kmsapi.Errorf(kmsapi.ThrottlingException,
			"You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.")
	}
	a.take()
	b.take()
	return nil
}

// bucket returns the refilled token bucket for key, or nil if the quota is unlimited.
func (l *Limiter) bucket(key bucketKey, share float64) *bucket {
	if _, named := l.profile[SM2]; key.quota == SM2 && !named {
		key.quota = ECC
	}
	rate, limited := l.profile[key.quota]
	if !limited || key.quota == "" {
		return nil
	}
	now := l.now()
	size := burstOf(rate * share)
	b, ok := l.buckets[key]
	if !ok {
		l.evict(now)
		b = &bucket{tokens: size, updated: now}
		l.buckets[key] = b
		return b
	}
	b.tokens = min(size, b.tokens+rate*share*now.Sub(b.updated).Seconds())
	b.updated = now
	return b
}

// burstOf returns a bucket's capacity: one second of requests and at least 1, or 0 for a zero rate.
func burstOf(rate float64) float64 {
	if rate == 0 {
		return 0
	}
	return max(rate, 1)
}

// evict enforces maxBuckets by dropping buckets idle for a minute. If none are idle, the account
// IDs are probably fabricated, and it drops all buckets.
func (l *Limiter) evict(now time.Time) {
	if len(l.buckets) < maxBuckets {
		return
	}
	for key, b := range l.buckets {
		if now.Sub(b.updated) > time.Minute {
			delete(l.buckets, key)
		}
	}
	if len(l.buckets) >= maxBuckets {
		clear(l.buckets)
	}
}

// epsilon absorbs floating-point error in refills: a third of 0.3 tokens per second for ten seconds
// yields 0.9999999999999999.
const epsilon = 1e-9

func (b *bucket) hasToken() bool { return b == nil || b.tokens >= 1-epsilon }

func (b *bucket) take() {
	if b != nil {
		b.tokens = max(b.tokens-1, 0)
	}
}
