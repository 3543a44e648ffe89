package mux

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// pair returns a client session whose server runs handle for each stream, and a channel that
// receives the result of Serve.
func pair(t *testing.T, handle func(net.Conn)) (sess *Session, ended chan error) {
	t.Helper()
	client, server := net.Pipe()
	ended = make(chan error, 1)
	go func() { ended <- Serve(server, handle) }()
	sess = Dial(client)
	t.Cleanup(func() { client.Close() })
	return sess, ended
}

func open(t *testing.T, sess *Session) net.Conn {
	t.Helper()
	c, err := sess.Open()
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// echo writes back everything that it reads from c.
func echo(c net.Conn) {
	defer c.Close()
	p := make([]byte, serverBufferLimit)
	for {
		n, err := c.Read(p)
		if err != nil {
			return
		}
		_, _ = c.Write(p[:n])
	}
}

func mustWrite(t *testing.T, c net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(c, text); err != nil {
		t.Fatal(err)
	}
}

func expectRead(t *testing.T, c net.Conn, text string) {
	t.Helper()
	got := make([]byte, len(text))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != text {
		t.Errorf("got %.40q and %v, want %.40q", got, err, text)
	}
}

// TestStreamsAreIndependent checks that streams can start in any order and close separately.
func TestStreamsAreIndependent(t *testing.T) {
	sess, _ := pair(t, echo)
	first, second := open(t, sess), open(t, sess)
	mustWrite(t, second, "I am the second")
	mustWrite(t, first, "I am the first")
	expectRead(t, first, "I am the first")
	expectRead(t, second, "I am the second")
	first.Close()
	if _, err := first.Read(make([]byte, 1)); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a closed stream gave %v", err)
	}
	mustWrite(t, second, "I go on")
	expectRead(t, second, "I go on")
}

// TestConcurrentStreams checks that coalesced frames reach the correct streams.
func TestConcurrentStreams(t *testing.T) {
	sess, _ := pair(t, echo)
	var all sync.WaitGroup
	for i := range 50 {
		all.Go(func() {
			c := open(t, sess)
			defer c.Close()
			for n := range 100 {
				text := strings.Repeat(string(rune('a'+i%26)), 1+n*n)
				mustWrite(t, c, text)
				expectRead(t, c, text)
			}
		})
	}
	all.Wait()
}

// TestClosePropagates checks that closing a stream reaches its peer, and that closing the
// connection ends all streams.
func TestClosePropagates(t *testing.T) {
	sess, ended := pair(t, func(c net.Conn) {
		_, _ = c.Read(make([]byte, 9))
		_, _ = io.WriteString(c, "bye")
		c.Close()
	})
	c, other := open(t, sess), open(t, sess)
	mustWrite(t, c, "hello")
	if output, err := io.ReadAll(c); err != nil || string(output) != "bye" {
		t.Errorf("got %q and %v", output, err)
	}
	if c.(*stream).Silent() {
		t.Error("Silent is true for a closed stream")
	}
	sess.conn.Close()
	<-ended
	_, _ = io.WriteString(other, "hello")
	if _, err := other.Read(make([]byte, 1)); err == nil {
		t.Error("Read succeeded after the connection closed")
	}
	if _, err := sess.Open(); err == nil {
		t.Error("Open succeeded on a closed session")
	}
}

// TestRetiredSessionCloses checks that a retired session closes after its last stream.
func TestRetiredSessionCloses(t *testing.T) {
	sess, ended := pair(t, echo)
	c := open(t, sess)
	mustWrite(t, c, "one more")
	sess.Retire()
	expectRead(t, c, "one more")
	c.Close()
	<-ended
}

// TestDeadlines checks read deadlines, including one set during a Read, and that an unresponsive
// peer is detected.
func TestDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sess, ended := pair(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
		began := time.Now()
		waits := func(c net.Conn, want time.Duration) {
			t.Helper()
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != want {
				t.Errorf("%v after %v, want %v", err, time.Since(began), want)
			}
		}
		c, other := open(t, sess), open(t, sess)
		mustWrite(t, other, "hello")
		_ = c.SetReadDeadline(began.Add(time.Second))
		waits(c, time.Second)
		_ = c.SetReadDeadline(time.Time{})
		time.AfterFunc(time.Second, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })
		waits(c, 2*time.Second)
		other.Close()
		if _, err := sess.Open(); !errors.Is(err, errStalled) {
			t.Errorf("Open returned %v, want %v", err, errStalled)
		}
		mustWrite(t, c, "opened before the stall")
		c.Close()
		if err := <-ended; err == nil {
			t.Error("Serve returned nil, want a connection error")
		}
	})
}

// The session is idle when its connection closes, so the test also fails if that does not end the writer goroutine.
func TestBriefWaitDoesNotStallSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sess, _ := pair(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
		c := open(t, sess)
		mustWrite(t, c, "hello")
		time.Sleep(stallTimeout / 2)
		c.Close()
		synctest.Wait()
		if _, err := sess.Open(); err != nil {
			t.Errorf("Open returned %v after a request gave up early", err)
		}
	})
}

// TestHostileFrames checks that oversized and truncated frames end the session without hanging.
func TestHostileFrames(t *testing.T) {
	for name, sent := range map[string][]byte{
		"receive buffer overflow": append([]byte{0, 0, 0, 1, 0, 16, 0, 0}, make([]byte, 1<<20)...),
		"truncated header":        {0, 0, 0, 1, 0, 0},
		"truncated payload":       {0, 0, 0, 1, 0, 0, 0, 9, 'x'},
	} {
		t.Run(name, func(t *testing.T) {
			client, server := net.Pipe()
			go func() { _, _ = io.Copy(client, bytes.NewReader(sent)); client.Close() }()
			if err := Serve(server, func(net.Conn) {}); err == nil {
				t.Error("no error")
			}
		})
	}
}

// FuzzServe checks that Serve returns at the end of any input.
func FuzzServe(f *testing.F) {
	f.Add([]byte{0, 0, 0, 1, 0, 0, 0, 1, 'x', 0, 0, 0, 1, 0, 0, 0, 0})
	f.Fuzz(func(_ *testing.T, sent []byte) {
		client, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, client) }()
		go func() { _, _ = io.Copy(client, bytes.NewReader(sent)); client.Close() }()
		_ = Serve(server, echo)
	})
}
