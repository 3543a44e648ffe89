package nodelog

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

// A Panic is a log record with the attributes of panics.Details: a panic from which the process has recovered.
type Panic struct {
	Time    time.Time `json:"time"`
	Message string    `json:"msg"`
	Value   string    `json:"panic"`
	Stack   string    `json:"stack"`
}

// FirstPanic returns a node's first recovered panic since the given time, or nil. It also searches the node's former
// directories.
func FirstPanic(dir layout.Dir, node string, since time.Time) (*Panic, error) {
	for _, nodeDir := range dirsOf(dir, node) {
		p, err := FirstPanicIn(nodeDir.Log(), since)
		if p != nil || err != nil {
			return p, err
		}
	}
	return nil, nil
}

// FirstPanicIn is like [FirstPanic] for the log of any process.
func FirstPanicIn(log string, since time.Time) (*Panic, error) {
	text, _, err := read(log)
	if err != nil {
		return nil, err
	}
	since = since.Truncate(time.Millisecond) // the precision of a text record
	for line := range strings.Lines(string(text)) {
		if p := ParsePanic(line); p != nil && !p.Time.Before(since) {
			return p, nil
		}
	}
	return nil, nil
}

// ParsePanic returns the panic in a text or JSON record of package slog, or nil. It parses the record instead of
// searching it, because the values of other attributes can hold a user's text.
func ParsePanic(line string) *Panic {
	if !strings.Contains(line, "panic") {
		return nil
	}
	var p Panic
	if err := json.Unmarshal([]byte(line), &p); err != nil {
		values := parseAttributes(line)
		p = Panic{Message: values["msg"], Value: values["panic"], Stack: values["stack"]}
		p.Time, _ = time.Parse(time.RFC3339, values["time"]) // stays zero on error
	}
	if p.Time.IsZero() || !strings.HasPrefix(p.Stack, "goroutine ") {
		return nil
	}
	return &p
}

// parseAttributes returns the attributes of a record of slog.TextHandler, or nil if line is something else.
func parseAttributes(line string) map[string]string {
	values := map[string]string{}
	rest := strings.TrimSuffix(line, "\n")
	for rest != "" {
		key, after, found := strings.Cut(rest, "=")
		if !found || strings.ContainsAny(key, ` "`) {
			return nil
		}
		if !strings.HasPrefix(after, `"`) {
			values[key], rest, _ = strings.Cut(after, " ")
			continue
		}

		quoted, err := strconv.QuotedPrefix(after)
		if err != nil {
			return nil
		}
		values[key], _ = strconv.Unquote(quoted) // QuotedPrefix has validated it
		rest = strings.TrimPrefix(after[len(quoted):], " ")
	}
	return values
}

// Excerpt returns the record's message, and the stack from the function that panicked.
func (p *Panic) Excerpt() []string {
	const linesPerFrame, frames = 2, 8
	stack := strings.Split(strings.TrimSpace(p.Stack), "\n")
	for i, line := range slices.Backward(stack) { // a deferred function may have panicked again
		if strings.HasPrefix(line, "panic(") {
			stack = stack[min(i+linesPerFrame, len(stack)):]
			break
		}
	}
	return append([]string{p.Message}, stack[:min(len(stack), frames*linesPerFrame)]...)
}
