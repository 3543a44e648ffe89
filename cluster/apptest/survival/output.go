package survival

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
)

const (
	// keptLines is the number of lines kept from the start of the output, and from its end.
	keptLines = 500
	// maxLineBytes is the length at which a line is cut.
	maxLineBytes = 500
	// An excerpt has this many of the last error messages, and of the last lines.
	shownErrors, shownLines = 3, 4
)

// A line is one line of the program's output that is not blank.
type line struct {
	number int
	at     time.Time
	text   string
}

// A transcript is a writer that keeps the first and last lines of the output, with their times, and the lines
// that explain a failure.
type transcript struct {
	head, tail []line
	count      int
	partial    []byte // the line in progress

	last []line // without stack frames
	// These hold the latest distinct lines that look like error messages. An indented one is usually a detail.
	errors, indentedErrors []line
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
	text := strings.ToValidUTF8(strings.TrimRight(string(t.partial), " \t\r"), "\uFFFD")
	t.partial = t.partial[:0]
	if text == "" {
		return
	}
	t.count++
	l := line{t.count, time.Now(), text}
	if len(t.head) < keptLines {
		t.head = append(t.head, l)
	} else {
		t.tail = appendLast(t.tail, l, keptLines)
	}
	if stackFrame.MatchString(text) {
		return
	}
	t.last = appendLast(t.last, l, shownLines)
	if !looksLikeError(text) {
		return
	}
	errors := &t.errors
	if text[0] == ' ' || text[0] == '\t' {
		errors = &t.indentedErrors
	}
	repeats := func(earlier line) bool { return withoutDigits(earlier.text) == withoutDigits(text) }
	*errors = appendLast(slices.DeleteFunc(*errors, repeats), l, shownErrors)
}

// appendLast appends l, and keeps the last n lines.
func appendLast(lines []line, l line, n int) []line {
	return append(lines[max(0, len(lines)+1-n):], l)
}

// stackFrame matches the lines of stack traces in Node.js, Java, .NET, Python, Ruby and Go.
var stackFrame = regexp.MustCompile(
	`^(\s+(at |from |File "|\.\.\. \d+ more|/\S+\.(go|s):\d+)|goroutine \d+ |created by |[\w./-]+\.\S+\(.*\)$)`,
)

func looksLikeError(text string) bool {
	text = strings.ToLower(text)
	words := []string{"error", "exception", "panic", "fatal", "fail", "cannot", "unable", "denied", "timed out"}
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(text, word) })
}

// withoutDigits removes times and counters, by which repetitions of a message differ.
func withoutDigits(text string) string {
	return strings.Join(strings.FieldsFunc(text, unicode.IsDigit), "")
}

// lines returns the kept lines once the output has ended.
func (t *transcript) lines() []line {
	t.endLine()
	return slices.Concat(t.head, t.tail)
}

// excerpt returns the last lines once the output has ended. After a failure, it adds the last error messages,
// wherever they are. "..." stands for the lines that it leaves out before each.
func (t *transcript) excerpt(failed bool) string {
	t.endLine()
	shown := slices.Clone(t.last)
	if failed && len(t.errors) > 0 {
		shown = append(shown, t.errors...)
	} else if failed {
		shown = append(shown, t.indentedErrors...)
	}
	slices.SortFunc(shown, func(a, b line) int { return a.number - b.number })
	var texts []string
	previous := 0
	for _, l := range slices.Compact(shown) {
		if l.number > previous+1 {
			texts = append(texts, "...")
		}
		texts = append(texts, l.text)
		previous = l.number
	}
	return strings.Join(texts, "\n")
}
