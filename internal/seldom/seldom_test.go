package seldom

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// logBuffer collects log output. It needs a lock because a timer goroutine logs the suppressed count.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *logBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

func (b *logBuffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buf.Reset()
}

// TestRepeatedMessageIsRateLimited logs one message ten times per second for ten minutes, varying
// only the port. It expects ten lines and then one per minute. Other messages are unaffected, and a
// pause resets the limit.
func TestRepeatedMessageIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out logBuffer
		log := slog.New(Handler(slog.NewTextHandler(&out, nil))).With("node", "us-east-1/1")
		for n := range 10 * 60 * 10 {
			log.Warn(fmt.Sprintf("no answer from 127.0.0.1:%d", n))
			time.Sleep(100 * time.Millisecond)
		}
		log.Info("something else")
		text := out.String()
		if n := strings.Count(text, "no answer"); n != burst+9 || !strings.Contains(text, "alike=599") || !strings.Contains(text, "something else") {
			t.Errorf("%d lines:\n%s", n, text)
		}
		time.Sleep(2 * interval)
		synctest.Wait()
		out.Reset()
		log.Warn("no answer from 127.0.0.1:1")
		if out.String() == "" {
			t.Error("message is still suppressed after a pause")
		}
	})
}

// TestDistinctMessagesAreBounded checks that client-controlled message text cannot flood the log or
// exhaust memory.
func TestDistinctMessagesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out logBuffer
		h := Handler(slog.NewTextHandler(&out, nil))
		for n := range 3 * maxTracked {
			slog.New(h).Warn(strings.Repeat("x", n))
		}
		if lines, kept := strings.Count(out.String(), "\n"), len(h.(handler).limiter.byText); lines > maxTracked+burst || kept > maxTracked+1 {
			t.Errorf("%d lines logged and %d messages tracked, want both bounded", lines, kept)
		}
	})
}

func TestSuppressedCountIsLoggedAfterBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out logBuffer
		log := slog.New(Handler(slog.NewTextHandler(&out, nil))).With("node", "us-east-1/1")
		for range 2 {
			out.Reset()
			for n := range 1000 {
				log.Warn(fmt.Sprint("error ", n))
			}
			time.Sleep(3 * interval)
			synctest.Wait()
			text := out.String()
			if strings.Count(text, "\n") != burst+1 || !strings.HasSuffix(text, `msg="error 999" node=us-east-1/1 alike=989`+"\n") {
				t.Errorf("the log does not account for 1,000 messages:\n%s", text)
			}
		}
	})
}
