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
	shown = 10          // of messages that are alike, before the others are held back
	every = time.Minute // between two lines from then on; after such a pause all are shown again
	texts = 1000        // that are told apart: callers may choose what is in a message
)

// Handler returns a handler that passes on to next what is to be written. It and those that its methods return count together.
func Handler(next slog.Handler) slog.Handler {
	return handler{next, &tally{of: map[string]*repeated{}}}
}

type handler struct {
	slog.Handler
	seen *tally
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
	held, ok := h.seen.pass(text, h.Handler, r)
	if !ok {
		return nil
	}
	return write(ctx, h.Handler, r, held)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.seen}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.seen}
}

type tally struct {
	mu sync.Mutex
	of map[string]*repeated // by their text
}

type repeated struct {
	count, held int
	last, said  time.Time

	flush  *time.Timer  // fires a minute after the last suppressed message
	next   slog.Handler // destination of record
	record slog.Record  // the last suppressed message
}

// pass reports whether to write r now, and how many messages like it were suppressed before.
func (t *tally) pass(text string, next slog.Handler, r slog.Record) (held int, ok bool) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.of[text]
	if m == nil && len(t.of) >= texts {
		text = "" // all further messages share one counter
		m = t.of[text]
	}
	if m == nil {
		m = new(repeated)
		t.of[text] = m
	}
	if now.Sub(m.last) > every {
		m.count = 0
	}
	m.last = now
	if m.count++; m.count <= shown || now.Sub(m.said) >= every {
		held, m.held, m.said = m.held, 0, now
		return held, true
	}
	m.held++
	m.next, m.record = next, r.Clone()
	if m.flush == nil {
		m.flush = time.AfterFunc(every, func() { t.flush(m) })
	} else {
		m.flush.Reset(every)
	}
	return 0, false
}

// flush writes the last suppressed message of a burst, unless a later line has reported the count.
func (t *tally) flush(m *repeated) {
	t.mu.Lock()
	held, next, r := m.held, m.next, m.record
	m.held, m.next, m.record = 0, nil, slog.Record{}
	t.mu.Unlock()
	if held > 0 {
		_ = write(context.Background(), next, r, held-1) // slog.Logger also ignores a handler's error
	}
}

// write passes r on with the number of messages that were suppressed before it.
func write(ctx context.Context, next slog.Handler, r slog.Record, suppressed int) error {
	if suppressed > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("alike", suppressed))
	}
	return next.Handle(ctx, r)
}
