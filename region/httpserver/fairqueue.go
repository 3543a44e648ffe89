package httpserver

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/sigv4"
)

const (
	// maxWait is how long the first request of an account may have waited before further ones are refused.
	maxWait = time.Second
	// besides is what it takes to read and answer a request, beside its turn. Of a turn no more than maxTurn counts: one that lasts
	// longer has mostly lost its processor to another process.
	besides, maxTurn = 30 * time.Microsecond, time.Millisecond
	// pollEvery is how often the network is looked at while requests wait. Where the processors have other work, too, that takes up to 10 ms,
	// and the place of one turn.
	pollEvery = 300 * time.Microsecond
	// An account is alone when no other one has called for aloneAfter. An account that is alone has that many times the
	// turns at a time: no other one has to wait for it.
	aloneAfter, alone = time.Second, 4
	// maxKeys bounds the access keys whose accounts are known.
	maxKeys = 16_384
)

// ErrTooLate is the error of AwaitTurn.
var ErrTooLate = errors.New("too many requests of the same account wait")

// FairQueue has requests carried out by turns: each account gets the same part of the processors, however many requests it sends. The servers
// of a process share them.
//
//	s := httpserver.New(httpserver.Config{Turns: turns, …})
//	err := httpserver.AwaitTurn(r) // in the handler, once it has read the request
//	turns.Know(accessKey, account) // and once the signature is verified
//
// A turn ends when the handler returns or begins to wait: when it asks for the end of the request's context, or calls [Waits].
type FairQueue struct {
	atOnce int

	mu     sync.Mutex
	begun  int // and not ended
	line   *waitQueue
	keys   map[string]string // accounts by access key
	polls  bool              // the network is being looked at
	poll   time.Time         // when that is worth a turn again
	last   string            // the account that sent the last request
	others time.Time         // when that was another one than before
}

// NewFairQueue returns turns of which there are so many at a time, while several accounts call.
func NewFairQueue(atOnce int) *FairQueue {
	return &FairQueue{atOnce: atOnce, line: newLine(), keys: map[string]string{}}
}

// Know names the account of an access key that has signed a request. Requests with any other key wait in one line, that
// of strangers: made-up keys bring no more turns.
func (s *FairQueue) Know(accessKey, account string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys[accessKey] == account {
		return
	}
	if len(s.keys) >= maxKeys {
		clear(s.keys)
	}
	s.keys[strings.Clone(accessKey)] = account // it is a part of the request
}

// slot is the turn of one request, and then of the next one on its connection.
type slot struct {
	of      *FairQueue
	account *account
	next    *slot         // of the account, in line
	begin   chan struct{} // has room for one
	came    time.Time
	began   time.Time // zero: it has not, or it has ended
	alone   bool      // its account was, when it last began
}

// turn returns an unused slot; nil without a queue.
func (s *FairQueue) turn() *slot {
	if s == nil {
		return nil
	}
	return &slot{of: s, begin: make(chan struct{}, 1)}
}

// AwaitTurn waits for the turn of a request that has come in whole. It returns ErrTooLate at once if that would take too long.
func AwaitTurn(r *http.Request) error {
	t, _ := r.Context().Value(turnKey{}).(*slot)
	if t == nil {
		return nil // the server has no Turns
	}
	s := t.of
	s.mu.Lock()
	if !t.began.IsZero() { // it has its turn already
		s.mu.Unlock()
		return nil
	}
	name := s.keys[sigv4.ScopeAccessKey(r)] // empty: a stranger's
	t.came = time.Now()
	if first := s.line.first(name); first != nil && t.came.Sub(first.came) > maxWait {
		s.mu.Unlock()
		return ErrTooLate
	}
	if name != s.last {
		s.last, s.others = name, t.came
	}
	s.line.enter(name, t)
	s.start()
	s.mu.Unlock()
	<-t.begin
	return nil
}

// start begins the turns that may begin. The caller holds s.mu.
func (s *FairQueue) start() {
	now, most := time.Now(), s.atOnce
	isAlone := now.Sub(s.others) > aloneAfter
	if isAlone {
		most *= alone
	}
	for ; s.begun < most && !s.line.empty(); s.begun++ {
		t := s.line.next()
		t.began, t.alone = now, isAlone
		t.begin <- struct{}{}
	}
}

// wasAlone says whether no other account had called for a while when the last turn began.
func (t *slot) wasAlone() bool { return t != nil && t.alone }

// end ends a turn, if it has begun.
func (t *slot) end() {
	if t == nil {
		return
	}
	s := t.of
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.began.IsZero() {
		return
	}
	now := time.Now()
	s.line.end(t.account, min(now.Sub(t.began), maxTurn)+besides)
	t.began = time.Time{}
	if s.line.empty() || s.polls || now.Before(s.poll) {
		s.begun--
		s.start()
		return
	}
	s.polls = true
	go func() { // in this turn's place: else no processor would have time for the network
		poll()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.polls, s.poll = false, time.Now().Add(pollEvery)
		s.begun--
		s.start()
	}()
}

// turnKey finds the turn of a request in its context.
type turnKey struct{}

// Waits ends the turn of a request, by its context: the handler goes on, but mostly waits for others.
func Waits(ctx context.Context) {
	t, _ := ctx.Value(turnKey{}).(*slot)
	t.end()
}

// inTurn is the context of a request that net/http has read.
type inTurn struct {
	context.Context
	turn *slot
}

// Done implements context.Context.
func (c inTurn) Done() <-chan struct{} {
	c.turn.end()
	return c.Context.Done()
}

// Value implements context.Context.
func (c inTurn) Value(key any) any {
	if key == (turnKey{}) {
		return c.turn
	}
	return c.Context.Value(key)
}
