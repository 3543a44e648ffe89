// Package ticket keeps a write that the gateway has given up from taking effect after a later one.
//
// The gateway numbers its attempts to forward a write. Each attempt carries a ticket, which lists the attempts that
// the gateway was waiting for when it issued the ticket. Every other attempt with a lower number is over. A node
// remembers each gateway's newest ticket, and the leader does not execute an attempt that is over.
// region/DESIGN.md has the argument.
package ticket

import (
	"encoding/base64"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/internal/hangup"
)

// A Ticket identifies one attempt of a write. The zero value is no ticket.
type Ticket struct {
	issuer  uint64
	awaited []span // ascending; the last number is the ticket's own
}

// A span holds the numbers from start up to, but not including, end.
type span struct{ start, end uint64 }

// find returns the index of the span that holds n, if there is one.
func find(spans []span, n uint64) (i int, found bool) {
	return slices.BinarySearchFunc(spans, n, func(s span, n uint64) int {
		switch {
		case s.end <= n:
			return -1
		case s.start > n:
			return 1
		}
		return 0
	})
}

// number returns the attempt's number, which starts at 1, or 0 for no ticket.
func (t Ticket) number() uint64 {
	if len(t.awaited) == 0 {
		return 0
	}
	return t.awaited[len(t.awaited)-1].end - 1
}

// String encodes t as varints in base64: the issuer, and then each span's distance from the previous one and its
// length. That takes about three characters for each span. The zero Ticket gives "".
func (t Ticket) String() string {
	if len(t.awaited) == 0 {
		return ""
	}
	b := binary.AppendUvarint(make([]byte, 0, 64), t.issuer)
	var previous span
	for _, s := range t.awaited {
		b = binary.AppendUvarint(b, s.start-previous.end)
		b = binary.AppendUvarint(b, s.end-s.start)
		previous = s
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

// Parse is the inverse of [Ticket.String]. Malformed text gives the zero Ticket.
func Parse(text string) Ticket {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil {
		return Ticket{}
	}
	next := func() uint64 { // 0 after an error
		v, size := binary.Uvarint(b)
		b = b[max(size, 0):]
		return v
	}

	t := Ticket{issuer: next()}
	var previous span
	for len(b) > 0 {
		start := previous.end + next()
		end := start + next()
		if start <= previous.end || end <= start {
			return Ticket{}
		}
		previous = span{start, end}
		t.awaited = append(t.awaited, previous)
	}
	return t
}

// An Issuer issues a gateway's tickets for one Region. The zero value is ready to use.
type Issuer struct {
	mu      sync.Mutex
	id      uint64 // random, so that neither a restart nor a second gateway can void a live attempt
	last    uint64 // the number of the newest ticket
	awaited []span
	decided Ticket // the newest ticket whose write has a known outcome
	// givenUpAt is the value of last when the gateway most recently gave up an attempt.
	givenUpAt uint64
	issuedAt  time.Time          // of the newest ticket
	clients   map[uint64]*Client // of the attempts that have not ended
	closing   []*Client          // given up, but perhaps only half-closed
}

// A Client is the sender of one attempt.
type Client struct {
	Arrived time.Time     // when the gateway read the request
	Closed  func() bool   // reports whether the gateway has noticed that the client closed its side; must not block
	Socket  hangup.Socket // shows that sooner

	ended chan struct{} // closed by End
}

// halfCloseGrace is the age up to which a request's client may have closed only its sending side, as netcat does,
// and still wait for the response. TCP shows no difference from a client that has left.
const halfCloseGrace = 25 * time.Millisecond

func (c *Client) graceLeft() time.Duration { return halfCloseGrace - time.Since(c.Arrived) }

func (c *Client) hasLeft() bool { return c.Closed() || c.Socket.HungUp() }

// maxPolled limits how many connected clients Begin polls, because each adds to the cost of every write. It takes
// those that have waited longest, which time out first.
const maxPolled = 16

// Begin returns the ticket for a new attempt of c, which may be nil. The caller must pass it to [Issuer.End] once.
//
// A client that times out may write again before the gateway has ended its attempt. Later calls of Begin therefore
// poll c, and give up the attempt if c has left. If it has left already, and its next write may have a ticket, Begin
// returns the zero Ticket, and the caller must drop the write.
//
// The new ticket would also void the write of a client that has only half-closed. Begin therefore first lets such
// attempts end, for at most halfCloseGrace. The ticket has its number by then, so the wait reorders nothing.
func (is *Issuer) Begin(c *Client) Ticket {
	t, closing := is.issue(c)
	for _, other := range closing {
		select {
		case <-other.ended:
		case <-time.After(other.graceLeft()):
		}
	}
	return t
}

// issue returns the next ticket, and the clients that it gives up within their halfCloseGrace.
func (is *Issuer) issue(c *Client) (t Ticket, closing []*Client) {
	is.mu.Lock()
	defer is.mu.Unlock()
	mayBeOvertaken := c != nil && c.graceLeft() <= 0 && !is.issuedAt.Before(c.Arrived)
	if mayBeOvertaken && c.hasLeft() {
		return Ticket{}, nil
	}

	if is.last == 0 {
		is.id = rand.Uint64()
		is.clients = map[uint64]*Client{}
	}
	for _, n := range is.disconnectedLocked() {
		is.removeLocked(n)
		is.givenUpAt = is.last
		is.closing = append(is.closing, is.clients[n])
	}
	is.closing = slices.DeleteFunc(is.closing, func(c *Client) bool { return c.graceLeft() <= 0 })

	is.last++
	is.issuedAt = time.Now()
	if c != nil {
		c.ended = make(chan struct{})
		is.clients[is.last] = c
	}

	if n := len(is.awaited); n > 0 && is.awaited[n-1].end == is.last {
		is.awaited[n-1].end++
	} else {
		is.awaited = append(is.awaited, span{is.last, is.last + 1})
	}
	return Ticket{issuer: is.id, awaited: slices.Clone(is.awaited)}, slices.Clone(is.closing)
}

// disconnectedLocked returns the awaited attempts whose clients have left. That takes one system call, and another
// whenever a client has left and more are waiting.
func (is *Issuer) disconnectedLocked() (numbers []uint64) {
	attempts := make([]uint64, 0, maxPolled) // the next ones to poll
	connected := 0
	for _, s := range is.awaited {
		for n := s.start; n < s.end; n++ {
			attempts = append(attempts, n)
			if connected+len(attempts) < maxPolled {
				continue
			}
			left := is.pollLocked(attempts)
			numbers = append(numbers, left...)
			if len(left) == 0 {
				return numbers
			}
			connected += len(attempts) - len(left)
			attempts = attempts[:0]
		}
	}
	return append(numbers, is.pollLocked(attempts)...)
}

// pollLocked returns those of the attempts whose clients have left.
func (is *Issuer) pollLocked(attempts []uint64) (left []uint64) {
	sockets := make([]hangup.Socket, len(attempts), maxPolled)
	for i, n := range attempts {
		switch c := is.clients[n]; {
		case c == nil:
		case c.Closed():
			left = append(left, n)
		default:
			sockets[i] = c.Socket
		}
	}
	for _, i := range hangup.Poll(sockets) {
		left = append(left, attempts[i])
	}
	return left
}

// removeLocked removes attempt n from the awaited ones, and reports whether it was among them.
func (is *Issuer) removeLocked(n uint64) bool {
	i, found := find(is.awaited, n)
	if !found {
		return false
	}
	rest := []span{{is.awaited[i].start, n}, {n + 1, is.awaited[i].end}}
	rest = slices.DeleteFunc(rest, func(s span) bool { return s.start == s.end })
	is.awaited = slices.Replace(is.awaited, i, i+1, rest...)
	return true
}

// End notes that the gateway no longer waits for the attempt t. decided means that the write succeeded or was
// rejected. End reports whether t is the first such write to follow the last attempt that was given up.
func (is *Issuer) End(t Ticket, decided bool) (overtook bool) {
	is.mu.Lock()
	defer is.mu.Unlock()
	n := t.number()
	if c := is.clients[n]; c != nil {
		close(c.ended)
		delete(is.clients, n)
	}

	wasAwaited := is.removeLocked(n)
	if !decided {
		if wasAwaited {
			is.givenUpAt = is.last
		}
		return false
	}
	previous := is.decided.number()
	if n > previous {
		is.decided = t
	}
	return is.givenUpAt != 0 && previous <= is.givenUpAt && is.givenUpAt < n
}

// Decided returns the newest ticket whose write succeeded or was rejected, if any.
func (is *Issuer) Decided() Ticket {
	is.mu.Lock()
	defer is.mu.Unlock()
	return is.decided
}

// A Ledger holds the newest ticket that a node has seen from each issuer. The zero value is ready to use.
type Ledger struct {
	mu     sync.Mutex
	newest map[uint64]Ticket
}

// Note records that the node has seen t.
func (l *Ledger) Note(t Ticket) {
	if t.number() == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest == nil {
		l.newest = map[uint64]Ticket{}
	}
	if t.number() > l.newest[t.issuer].number() {
		l.newest[t.issuer] = t
	}
}

// Overtaken reports whether the node has seen a ticket that was issued after the attempt t was over. A nil Ledger
// has seen none.
func (l *Ledger) Overtaken(t Ticket) bool {
	if l == nil || t.number() == 0 {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	newest := l.newest[t.issuer]
	_, awaited := find(newest.awaited, t.number())
	return t.number() < newest.number() && !awaited
}
