package httpserver

import (
	"slices"
	"time"
)

// maxAccounts is the number of accounts at which a waitQueue starts to evict idle ones.
const maxAccounts = 4096

// waitQueue implements start-time fair queueing: it dequeues from the account that has used the
// least CPU time, so a light user never waits behind a heavy user's backlog. It reads no clock and
// is not safe for concurrent use.
type waitQueue struct {
	accounts map[string]*account
	waiting  []*account // accounts with queued requests, in arrival order
	used     time.Duration
}

// account holds one account's FIFO queue and CPU usage.
type account struct {
	name        string
	used        time.Duration // virtual time: CPU used, starting from the queue's value
	first, last *slot         // linked list of queued requests; nil if empty
	running     int           // slots held
}

func newWaitQueue() *waitQueue { return &waitQueue{accounts: map[string]*account{}} }

// enqueue adds a request to an account's queue. An idle account's virtual time is advanced to the
// queue's, so idling earns no credit.
func (q *waitQueue) enqueue(name string, sl *slot) {
	a := q.accounts[name]
	if a == nil {
		q.evictIdle()
		a = &account{name: name}
		q.accounts[name] = a
	}
	sl.account = a
	if a.first != nil {
		a.last.next, a.last = sl, sl
		return
	}
	a.first, a.last = sl, sl
	q.waiting = append(q.waiting, a)
	if a.running == 0 {
		a.used = max(a.used, q.used)
	}
}

// dequeue removes and returns the next request to run. The queue must not be empty.
func (q *waitQueue) dequeue() *slot {
	least := 0
	for i, a := range q.waiting {
		if a.used < q.waiting[least].used {
			least = i
		}
	}
	a := q.waiting[least]
	sl := a.first
	a.first, sl.next = sl.next, nil
	if a.first == nil {
		q.waiting = slices.Delete(q.waiting, least, least+1)
		a.last = nil
	}
	a.running++
	q.used = max(q.used, a.used)
	return sl
}

// charge adds took, the running time of a finished request, to its account's CPU usage.
func (q *waitQueue) charge(a *account, took time.Duration) {
	a.running--
	a.used += took
}

// first returns an account's oldest queued request, or nil.
func (q *waitQueue) first(name string) *slot {
	if a := q.accounts[name]; a != nil {
		return a.first
	}
	return nil
}

func (q *waitQueue) empty() bool { return len(q.waiting) == 0 }

// evictIdle enforces maxAccounts. It first drops the idle accounts that have used no more than
// their fair share of CPU time (by virtual time), and then, if that is not enough, all idle
// accounts.
func (q *waitQueue) evictIdle() {
	for _, all := range []bool{false, true} {
		if len(q.accounts) < maxAccounts {
			return
		}
		for name, a := range q.accounts {
			if a.first == nil && a.running == 0 && (all || a.used <= q.used) {
				delete(q.accounts, name)
			}
		}
	}
}
