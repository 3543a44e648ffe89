// Package seldom rate-limits repeated log messages: it writes the first few, and then one per minute.
//
//	log := slog.New(seldom.Handler(log.Handler()))
//
// Messages are alike if they are about the same node and differ only in numbers, such as ports. The
// attribute "alike" counts the messages that were suppressed before a line. A minute after a burst
// ends, a timer writes its last message with the remaining count, so the underlying handler must
// tolerate a call after its logger's last use.
package seldom

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
)

const (
	burst      = 10          // similar messages logged before suppression starts
	interval   = time.Minute // time between lines during suppression; a pause this long resets the burst
	maxTracked = 1000        // limit on tracked messages, since clients can influence message text
)

// Handler returns a slog.Handler that rate-limits repeated messages and passes the rest to next.
// Handlers derived with WithAttrs or WithGroup share its counters.
func Handler(next slog.Handler) slog.Handler {
	return handler{next, &limiter{byText: map[string]*messageState{}}}
}

type handler struct {
	slog.Handler
	limiter *limiter
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	text := strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' {
			return -1
		}
		return r
	}, r.Message)
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "node" {
			text += " " + a.Value.String()
		}
		return true
	})
	suppressed, ok := h.limiter.allow(text, h.Handler, r)
	if !ok {
		return nil
	}
	return write(ctx, h.Handler, r, suppressed)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.limiter}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.limiter}
}

type limiter struct {
	mu     sync.Mutex
	byText map[string]*messageState // keyed by message text without digits, plus the node
}

type messageState struct {
	count, suppressed int
	last, lastLogged  time.Time

	flush  *time.Timer  // fires a minute after the last suppressed message
	next   slog.Handler // destination of record
	record slog.Record  // the last suppressed message
}

// allow reports whether to log r now, and how many similar messages were suppressed since the last one
// logged. Messages are similar if they have the same text. The first burst of them pass, then one per
// interval, until a quiet interval resets the count. A timer writes the last suppressed message to
// next once the messages stop, so that their count is not lost.
func (l *limiter) allow(text string, next slog.Handler, r slog.Record) (suppressed int, ok bool) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.byText[text]
	if m == nil && len(l.byText) >= maxTracked {
		text = "" // all further messages share one counter
		m = l.byText[text]
	}
	if m == nil {
		m = new(messageState)
		l.byText[text] = m
	}
	if now.Sub(m.last) > interval {
		m.count = 0
	}
	m.last = now
	m.count++
	if m.count <= burst || now.Sub(m.lastLogged) >= interval {
		suppressed = m.suppressed
		m.suppressed = 0
		m.lastLogged = now
		return suppressed, true
	}
	m.suppressed++
	m.next, m.record = next, r.Clone()
	if m.flush == nil {
		m.flush = time.AfterFunc(interval, func() { l.flush(m) })
	} else {
		m.flush.Reset(interval)
	}
	return 0, false
}

// flush logs the last suppressed message of a burst, with a count of the other suppressed ones. It
// does nothing if a later log line already reported them.
func (l *limiter) flush(m *messageState) {
	l.mu.Lock()
	suppressed := m.suppressed
	next := m.next
	r := m.record
	m.suppressed = 0
	m.next = nil
	m.record = slog.Record{}
	l.mu.Unlock()
	if suppressed > 0 {
		_ = write(context.Background(), next, r, suppressed-1) // slog.Logger also ignores a handler's error
	}
}

// write passes r to next, adding the number of similar messages that were suppressed before it.
func write(ctx context.Context, next slog.Handler, r slog.Record, suppressed int) error {
	if suppressed > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("alike", suppressed))
	}
	return next.Handle(ctx, r)
}
