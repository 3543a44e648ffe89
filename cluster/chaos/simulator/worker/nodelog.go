package main

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/cluster/internal/process/nodelog"
)

// A nodeLog receives the log lines of all nodes and the gateway. It writes each at once, so that a crash
// loses none.
type nodeLog struct {
	dir string // removed from the lines, because it differs between runs
	// onPanic, if set, receives each recovered panic. node is empty for the gateway.
	onPanic func(node string, p *nodelog.Panic)

	mu    sync.Mutex
	file  *os.File // nil once closed
	lines []logLine
	sent  []message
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
	entry, err := l.add(line)
	if entry == nil || l.onPanic == nil {
		return len(line), err
	}
	if p := nodelog.ParsePanic(string(line)); p != nil {
		l.onPanic(entry.node, p)
	}
	return len(line), err
}

// add stores a line. It returns nil if the log is closed.
func (l *nodeLog) add(line []byte) (*logLine, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return nil, nil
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
	return &entry, err
}

// close ends the log before the cluster shuts down.
func (l *nodeLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.file.Close()
	l.file = nil
}

// A message is one transmission of a key record or status report to another Region.
type message struct {
	node, to, key, name, result string
	ended                       time.Time
	took                        time.Duration
}

// logger returns the logger for all nodes.
func (l *nodeLog) logger() *slog.Logger {
	return slog.New(messageHandler{Handler: slog.NewTextHandler(l, nil), log: l})
}

// A messageHandler collects the debug lines about replication messages, and drops the other debug lines.
type messageHandler struct {
	slog.Handler
	log  *nodeLog
	node string
}

func (messageHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h messageHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	for _, a := range attrs {
		if a.Key == "node" {
			h.node = a.Value.String()
		}
	}
	h.Handler = h.Handler.WithAttrs(attrs)
	return h
}

func (h messageHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo {
		return h.Handler.Handle(ctx, r)
	}
	if r.Message != "sent a replication message" {
		return nil
	}
	values := map[string]slog.Value{}
	for a := range r.Attrs {
		values[a.Key] = a.Value
	}
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	h.log.sent = append(h.log.sent, message{
		node:   h.node,
		to:     values["to"].String(),
		key:    values["key"].String(),
		name:   values["message"].String(),
		result: values["result"].String(),
		ended:  r.Time,
		took:   values["took"].Duration(),
	})
	return nil
}
