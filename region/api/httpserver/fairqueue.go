package httpserver

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/api/sigv4"
)

const (
	// An account's new requests are rejected once its oldest queued request has waited longer than
	// maxWait. A request may pass two such queues, the gateway's and a node's, and SDKs time out after
	// 30 seconds or more.
	maxWait = 10 * time.Second
	// Each request is charged to its account as the time that it ran plus requestOverhead, which
	// stands for its network I/O. The running time is capped at maxCharge, because a longer time
	// usually means that the OS descheduled the process.
	requestOverhead, maxCharge = 30 * time.Microsecond, time.Millisecond
	// pollInterval is the minimum time between forced network polls, which let new requests reach a
	// non-empty queue. A poll takes the place of one running request, for up to 10 ms on a busy
	// machine.
	pollInterval = 300 * time.Microsecond
	// Once a single account has been the only one sending requests for soloAfter, the concurrency
	// limit is multiplied by soloFactor, since there is no other account to delay.
	soloAfter, soloFactor = time.Second, 4
	// maxKeys bounds the map from access keys to accounts.
	maxKeys = 16_384
)

// errOverloaded is returned by [AcquireSlot] when the account's queued requests have already waited
// too long.
var errOverloaded = errors.New("too many requests from this account are queued")

// FairQueue gives each account an equal share of CPU time, however many requests it sends. A
// request must hold one of a limited number of slots to run. Several servers can share a queue.
//
//	s := httpserver.New(httpserver.Config{FairQueue: queue, …})
//	err := httpserver.AcquireSlot(r)     // in the handler, after reading the body
//	queue.SetAccount(accessKey, account) // after verifying the signature
//
// The slot is released when the handler writes, returns or calls [ReleaseSlot].
type FairQueue struct {
	limit int

	mu          sync.Mutex
	running     int // slots in use
	pending     *waitQueue
	keys        map[string]string // account by access key ID
	polling     bool              // a network poll is in progress
	nextPoll    time.Time         // earliest time for the next network poll
	lastAccount string            // account of the most recent request
	lastSwitch  time.Time         // when lastAccount last changed
}

// NewFairQueue returns a queue that runs up to limit requests at once while several accounts are
// active.
func NewFairQueue(limit int) *FairQueue {
	return &FairQueue{limit: limit, pending: newWaitQueue(), keys: map[string]string{}}
}

// SetAccount records the account of an access key whose signature has been verified. Requests with
// unknown keys all share one queue, so inventing keys does not increase a client's share.
func (q *FairQueue) SetAccount(accessKey, account string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.keys[accessKey] == account {
		return
	}
	if len(q.keys) >= maxKeys {
		clear(q.keys)
	}
	q.keys[strings.Clone(accessKey)] = account // avoid retaining the request's memory
}

// slot is one request's place in a FairQueue. A connection reuses its slot for each request.
type slot struct {
	queue     *FairQueue
	account   *account
	next      *slot         // next queued request of the same account
	granted   chan struct{} // closed when the request may run; nil unless it waits
	queuedAt  time.Time
	grantedAt time.Time // zero unless the slot is held
}

// newSlot returns an unused slot, or nil if the queue is nil.
func (q *FairQueue) newSlot() *slot {
	if q == nil {
		return nil
	}
	return &slot{queue: q}
}

// AcquireSlot blocks until the fair queue lets r run. Call it after reading the whole body. It
// returns errOverloaded immediately if the account's oldest request has been queued for over ten
// seconds.
func AcquireSlot(r *http.Request) error {
	sl, _ := r.Context().Value(slotKey{}).(*slot)
	if sl == nil {
		return nil // the server has no FairQueue
	}
	q := sl.queue
	accessKey := sigv4.ScopeAccessKey(r)
	q.mu.Lock()
	if !sl.grantedAt.IsZero() { // already held
		q.mu.Unlock()
		return nil
	}
	accountID := q.keys[accessKey] // empty for an unknown key
	sl.queuedAt = time.Now()
	if oldest := q.pending.first(accountID); oldest != nil && sl.queuedAt.Sub(oldest.queuedAt) > maxWait {
		q.mu.Unlock()
		return errOverloaded
	}
	if accountID != q.lastAccount { // dispatch raises the limit while only one account is active
		q.lastAccount, q.lastSwitch = accountID, sl.queuedAt
	}
	q.pending.enqueue(accountID, sl)
	q.dispatch(sl.queuedAt)
	if !sl.grantedAt.IsZero() { // a slot was free
		q.mu.Unlock()
		return nil
	}
	granted := make(chan struct{})
	sl.granted = granted
	q.mu.Unlock()
	<-granted
	return nil
}

// dispatch grants free slots to queued requests. The caller must hold q.mu.
func (q *FairQueue) dispatch(now time.Time) {
	limit := q.limit
	if solo := now.Sub(q.lastSwitch) > soloAfter; solo {
		limit *= soloFactor
	}
	for ; q.running < limit && !q.pending.empty(); q.running++ {
		sl := q.pending.dequeue()
		sl.grantedAt = now
		if sl.granted != nil {
			close(sl.granted)
			sl.granted = nil
		}
	}
}

// release frees the slot and charges the account for the time used. It does nothing if the slot is
// nil or not held.
//
// While requests are queued, the CPUs stay busy and the Go runtime polls the network only every 10 ms,
// so another account's request would wait that long to enter the queue. At most once per pollInterval,
// release therefore forces a poll before it passes the slot on.
func (sl *slot) release() {
	if sl == nil {
		return
	}
	q := sl.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if sl.grantedAt.IsZero() {
		return
	}
	now := time.Now()
	q.pending.charge(sl.account, min(now.Sub(sl.grantedAt), maxCharge)+requestOverhead)
	sl.grantedAt = time.Time{}
	pollDue := !q.pending.empty() && !q.polling && !now.Before(q.nextPoll)
	if !pollDue {
		q.running--
		q.dispatch(now)
		return
	}
	q.polling = true
	go func() { // keep the slot, so that a CPU is free to poll
		pollNetwork()
		q.mu.Lock()
		defer q.mu.Unlock()
		now := time.Now()
		q.polling, q.nextPoll = false, now.Add(pollInterval)
		q.running--
		q.dispatch(now)
	}()
}

// slotKey is the context key for a request's fair-queue slot.
type slotKey struct{}

// ReleaseSlot releases the fair-queue slot of the request that ctx belongs to, if it holds one. The
// handler continues without a slot. Call it before waiting for another node, the log or an external
// service; otherwise a few blocked requests can occupy every slot and stall all accounts.
func ReleaseSlot(ctx context.Context) {
	sl, _ := ctx.Value(slotKey{}).(*slot)
	sl.release()
}
