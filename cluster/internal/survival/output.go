package survival

import (
	"bytes"
	"strings"
	"time"
)

const (
	// keptLines is the number of lines kept from the start of the output, and from its end.
	keptLines = 500
	// maxLineBytes is the length at which a line is cut.
	maxLineBytes = 500
)

// A line is one line of the program's output.
type line struct {
	at   time.Time
	text string
}

// A transcript is a writer that keeps the first and last lines of the output, with their times.
type transcript struct {
	head, tail []line
	omitted    int    // lines between head and tail
	partial    []byte // the line in progress
}

func (t *transcript) Write(p []byte) (int, error) {
	for piece := range bytes.Lines(p) {
		text, complete := bytes.CutSuffix(piece, []byte("\n"))
		t.partial = append(t.partial, text[:min(len(text), maxLineBytes-len(t.partial))]...)
		if complete {
			t.endLine()
		}
	}
	return len(p), nil
}

func (t *transcript) endLine() {
	l := line{time.Now(), strings.ToValidUTF8(strings.TrimRight(string(t.partial), " \t\r"), "\uFFFD")}
	t.partial = t.partial[:0]
	switch {
	case l.text == "":
	case len(t.head) < keptLines:
		t.head = append(t.head, l)
	case len(t.tail) < keptLines:
		t.tail = append(t.tail, l)
	default:
		t.tail = append(t.tail[1:], l)
		t.omitted++
	}
}

// lines returns the kept lines once the output has ended.
func (t *transcript) lines() []line {
	t.endLine()
	return append(t.head, t.tail...)
}
