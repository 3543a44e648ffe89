package cli

import (
	"bytes"
	"strings"
	"testing"
)

// TestScreen checks that a screen shows the latest text and messages, truncated to the terminal's
// size, and restores the terminal on close.
func TestScreen(t *testing.T) {
	var out, stderr bytes.Buffer
	width, height := 20, 6
	s := &screen{out: &out, err: &stderr, size: func() (int, int) { return width, height }}
	draws := func(want string, do func()) {
		t.Helper()
		out.Reset()
		do()
		if got := strings.NewReplacer("\x1b[K", "", "\x1b[H", "<home>", "\x1b[J", "<rest>", "\r", "").Replace(out.String()); got != want {
			t.Errorf("drew %q, want %q", got, want)
		}
	}

	s.Write([]byte("starting\n"))
	if stderr.String() != "starting\n" {
		t.Errorf("a message written before the screen opened did not reach stderr: %q", &stderr)
	}
	draws("\x1b[?1049h<home>one\ntwo\n<rest>", func() { s.show("one\ntwo\n") })
	draws("", func() { s.show("one\ntwo\n") })
	draws("<home>a line that is long…\n<rest>", func() { s.show("a line that is longer than the terminal") })
	draws("<home>a\\u001b[2J\n<rest>", func() { s.show("a\x1b[2J") })
	draws("<home>…\n3\n4\n5\nnext: 6\n<rest>", func() { s.show("1\n2\n3\n4\n5\nnext: 6") })
	height = 24
	s.Write([]byte("node us-east-1/1 ended\n"))
	if !strings.Contains(out.String(), "next: 6") || !strings.Contains(out.String(), "  node us-e") {
		t.Errorf("a note is not below the text: %q", &out)
	}
	draws("\x1b[?1049l", s.close)
	draws("", s.close)
}
