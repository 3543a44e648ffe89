package throttle

import (
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// maxBuckets bounds how many buckets are kept. A full bucket is as good as none, so what goes first is full.
const maxBuckets = 16_384

// Limiter counts the calls of one node.
type Limiter struct {
	profile Profile
	now     func() time.Time

	mu      sync.Mutex
	share   float64 // of a Region's rate that is this node's
	buckets map[account]*bucket
}

// account is whose calls a bucket counts, and by what.
type account struct {
	id    string // of an account, or of a custom key store
	quota Quota
}

// bucket is a token bucket.
type bucket struct {
	tokens float64
	at     time.Time // when tokens was right
}

// New returns a Limiter for one of a Region's nodes. Now is read for its monotonic time.
func New(p Profile, nodes int, now func() time.Time) *Limiter {
	l := &Limiter{profile: p, now: now, buckets: map[account]*bucket{}}
	l.SetNodes(nodes)
	return l
}

// SetNodes says how many nodes the Region has from now on.
func (l *Limiter) SetNodes(nodes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.share = 1 / float64(max(nodes, 1))
}

// Admit counts a call that the whole Region counts here.
func (l *Limiter) Admit(id string, op *kmsapi.Operation, in kmsapi.Input) *kmsapi.Fault {
	first, second := QuotasOf(op, in)
	return l.admit(account{id, first}, account{id, second}, false)
}

// AdmitShare counts a call of which each node of the Region counts its own. Stores are the ids of custom key stores whose keys
// it uses.
func (l *Limiter) AdmitShare(id string, op *kmsapi.Operation, in kmsapi.Input, stores ...string) *kmsapi.Fault {
	first, second := QuotasOf(op, in)
	counted := [2]account{{id, first}, {id, second}}
	for i, store := range stores {
		counted[i] = account{store, CustomKeyStore}
	}
	if len(stores) == 1 && op.Name == "ReEncrypt" { // the other key is in none
		counted[1] = account{id, Symmetric}
	}
	return l.admit(counted[0], counted[1], true)
}

func (l *Limiter) admit(first, second account, shared bool) *kmsapi.Fault {
	l.mu.Lock()
	defer l.mu.Unlock()
	share := 1.0
	if shared {
		share = l.share
	}
	a, b := l.bucket(first, share), l.bucket(second, share)
	if !a.has() || !b.has() { // a call takes from both or from none
		return kmsapi.Errorf(kmsapi.ThrottlingException, "You have exceeded the rate at which you may call KMS. Reduce the frequency of your calls.")
	}
	a.take()
	b.take()
	return nil
}

// bucket returns an account's bucket, filled up to now; nil where there is no limit.
func (l *Limiter) bucket(key account, share float64) *bucket {
	if _, named := l.profile[SM2]; key.quota == SM2 && !named {
		key.quota = ECC
	}
	rate, limited := l.profile[key.quota]
	if !limited || key.quota == "" {
		return nil
	}
	now := l.now()
	size := sizeOf(rate * share)
	b, ok := l.buckets[key]
	if !ok {
		l.makeRoom(now)
		b = &bucket{tokens: size, at: now}
		l.buckets[key] = b
		return b
	}
	b.tokens = min(size, b.tokens+rate*share*now.Sub(b.at).Seconds())
	b.at = now
	return b
}

// sizeOf is how many calls a bucket holds: a second's worth, at least one; none if none may pass.
func sizeOf(rate float64) float64 {
	if rate == 0 {
		return 0
	}
	return max(rate, 1)
}

// makeRoom removes buckets that have not been asked for lately; they are about full. Where all are new, all go: then
// the accounts are inventions.
func (l *Limiter) makeRoom(now time.Time) {
	if len(l.buckets) < maxBuckets {
		return
	}
	for key, b := range l.buckets {
		if now.Sub(b.at) > time.Minute {
			delete(l.buckets, key)
		}
	}
	if len(l.buckets) >= maxBuckets {
		clear(l.buckets)
	}
}

// rounding is what a token may lack and still be whole: a third of 0.3 a second, for ten seconds, is 0.9999999999999999.
const rounding = 1e-9

func (b *bucket) has() bool { return b == nil || b.tokens >= 1-rounding }

func (b *bucket) take() {
	if b != nil {
		b.tokens = max(b.tokens-1, 0)
	}
}
