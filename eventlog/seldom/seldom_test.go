package seldom

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestARepeatedMessage comes ten times a second for ten minutes, from another port each time. Ten lines are written at first and one a
// minute later. Other messages are not held back, and after a pause the first is written again.
func TestARepeatedMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := slog.New(Handler(slog.NewTextHandler(&out, nil))).With("node", "us-east-1/1")
		for n := range 10 * 60 * 10 {
			log.Warn(fmt.Sprintf("no answer from 127.0.0.1:%d", n))
			time.Sleep(100 * time.Millisecond)
		}
		log.Info("something else")
		text := out.String()
		if n := strings.Count(text, "no answer"); n != shown+9 || !strings.Contains(text, "alike=599") || !strings.Contains(text, "something else") {
			t.Errorf("%d lines:\n%s", n, text)
		}
		time.Sleep(2 * every)
		synctest.Wait()
		out.Reset()
		log.Warn("no answer from 127.0.0.1:1")
		if out.Len() == 0 {
			t.Error("after a pause it is held back")
		}
	})
}

// TestMessagesThatCallersChoose do not fill the log, nor the memory.
func TestMessagesThatCallersChoose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		h := Handler(slog.NewTextHandler(&out, nil))
		for n := range 3 * texts {
			slog.New(h).Warn(strings.Repeat("x", n))
		}
		if lines, kept := strings.Count(out.String(), "\n"), len(h.(handler).seen.of); lines > texts+shown || kept > texts+1 {
			t.Errorf("%d lines, %d texts kept", lines, kept)
		}
	})
}

func TestSuppressedCountIsLoggedAfterBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		log := slog.New(Handler(slog.NewTextHandler(&out, nil))).With("node", "us-east-1/1")
		for range 2 {
			out.Reset()
			for n := range 1000 {
				log.Warn(fmt.Sprint("error ", n))
			}
			time.Sleep(3 * every)
			synctest.Wait()
			text := out.String()
			if strings.Count(text, "\n") != shown+1 || !strings.HasSuffix(text, `msg="error 999" node=us-east-1/1 alike=989`+"\n") {
				t.Errorf("the log does not account for 1,000 messages:\n%s", text)
			}
		}
	})
}
