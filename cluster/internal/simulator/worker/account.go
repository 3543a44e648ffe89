package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/internal/simulator"
	"github.com/meridian-kms/meridian/cluster/judge/history"
)

// A nodeLog receives the log lines of all nodes and the gateway. It writes each at once, so that a crash
// loses none.
type nodeLog struct {
	dir string // removed from the lines, because it differs between runs

	mu    sync.Mutex
	file  *os.File // nil once closed
	lines []logLine
}

type logLine struct {
	at   time.Time
	node string
	text string
}

func newNodeLog(dir string) (*nodeLog, error) {
	file, err := os.Create(filepath.Join(dir, simulator.LogFile))
	return &nodeLog{dir: dir, file: file}, err
}

var nodeAttribute = regexp.MustCompile(` node=(\S+)`)

// Write takes one line from a slog.TextHandler.
func (l *nodeLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return len(line), nil
	}
	text := bytes.ReplaceAll(line, []byte(l.dir), nil)
	_, message, _ := strings.Cut(strings.TrimSpace(string(text)), " level=")
	entry := logLine{at: time.Now(), text: message}
	if match := nodeAttribute.FindStringSubmatchIndex(message); match != nil {
		entry.node = message[match[2]:match[3]]
		entry.text = message[:match[0]] + message[match[1]:]
	}
	l.lines = append(l.lines, entry)
	_, err := l.file.Write(text)
	return len(line), err
}

// close ends the log before the cluster shuts down.
func (l *nodeLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.file.Close()
	l.file = nil
}

// An accountLine is one thing that happened in a run.
type accountLine struct {
	at                     time.Duration // since the recording began
	kind, place, key, text string
}

// writeAccount writes the faults, log lines, events and requests of a run in order of time.
func (w *world) writeAccount(out io.Writer, report *chaos.Report, filter simulator.Filter) error {
	lines, err := w.recordedLines()
	if err != nil {
		return err
	}
	for _, l := range w.log.lines {
		lines = append(lines, accountLine{at: l.at.Sub(w.began), kind: "log", place: l.node, text: l.text})
	}
	for _, e := range w.events {
		line := accountLine{at: e.at.Sub(w.began), kind: "event", place: e.Region, key: cmp.Or(e.Key, "none")}
		line.text = fmt.Sprintf("%d %s %s: %s", e.Seq, e.Type, e.Key, e.Text)
		if e.From != nil {
			line.kind = "replication"
			line.text += fmt.Sprintf(" (%s from %s)", e.From.Message, e.From.Region)
		}
		lines = append(lines, line)
	}
	// Events have whole milliseconds. Within one, a request comes before its events, and a response after.
	rank := map[string]int{"fault": -2, "request": -1, "response": 1}
	slices.SortStableFunc(lines, func(a, b accountLine) int {
		return cmp.Or(cmp.Compare(a.at.Milliseconds(), b.at.Milliseconds()), rank[a.kind]-rank[b.kind])
	})
	for _, l := range lines {
		at := l.at.Truncate(time.Millisecond) - time.Duration(report.LoadBegin).Truncate(time.Millisecond)
		early := filter.From > 0 && at < filter.From
		late := filter.To > 0 && at > filter.To
		otherKey := l.key != "" && !strings.Contains(l.key, filter.Key)
		if early || late || otherKey {
			continue
		}
		if _, err := fmt.Fprintf(out, "%8.3f %-11s %-16s %s\n", at.Seconds(), l.kind, l.place, l.text); err != nil {
			return err
		}
	}
	return nil
}

// recordedLines returns the faults, requests and responses of the recording.
func (w *world) recordedLines() (lines []accountLine, err error) {
	file, err := os.Open(filepath.Join(w.dir, simulator.RecordingFile))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	h, err := history.Read(file)
	if err != nil {
		return nil, err
	}
	for _, m := range h.Marks {
		lines = append(lines, accountLine{at: time.Duration(m.At), kind: "fault", text: m.Text})
	}
	for _, e := range slices.Concat(h.Entries, h.Injected) {
		key := cmp.Or(e.Ask.Key, e.Answer.Key, e.Ask.Target, "none")
		named := cmp.Or(e.Ask.Alias, e.Ask.Key, e.Answer.Key)
		what := strings.TrimSpace(fmt.Sprint(e.Client, " ", e.Operation, " ", named))
		outcome := fmt.Sprint(what, ": ", cmp.Or(e.Code, string(e.Outcome)))
		lines = append(lines,
			accountLine{time.Duration(e.Start), "request", e.Region, key, what},
			accountLine{time.Duration(e.End), "response", cmp.Or(e.Node, e.Region), key, outcome})
	}
	return lines, nil
}
