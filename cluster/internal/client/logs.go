package client

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/process/startfail"
	"github.com/meridian-kms/meridian/internal/wake"
)

// maxLine is the maximum length of a log line in bytes. Longer lines are split.
const maxLine = 64 << 10

// Line is one line of a node's process log.
type Line struct {
	Node string `json:"node"`
	Text string `json:"text"`
	time string // sortable RFC 3339 timestamp; a line without one inherits the previous line's
}

// Logs passes the process logs of the named nodes to show, merged by time. If last is positive, it
// shows only that many trailing lines per node. With follow it then polls for new lines until ctx
// is done. The names "gateway" and "supervisor" select the logs of those processes.
func (c *Client) Logs(ctx context.Context, names []string, last int, follow bool, show func(Line) error) error {
	// The logs of nodes on other hosts are read from local copies.
	if err := c.downloadProcessLogs(ctx, names); err != nil {
		c.Note("%v", err) // continue with the lines that were downloaded earlier
	}
	var lines []Line
	readers := c.logReaders(names)
	for _, r := range readers {
		defer r.close()
		got, err := r.read()
		if err != nil {
			return err
		}
		if last > 0 && len(got) > last {
			got = got[len(got)-last:]
		}
		lines = append(lines, got...)
	}
	slices.SortStableFunc(lines, func(a, b Line) int { return strings.Compare(a.time, b.time) })
	for {
		for _, l := range lines {
			if err := show(l); err != nil {
				return err
			}
		}
		if !follow {
			return nil
		}
		if err := wake.Sleep(ctx, 100*time.Millisecond); err != nil { // poll the files for new lines
			return nil
		}
		_ = c.downloadProcessLogs(ctx, names) // an unreachable node has no new lines to show
		lines = lines[:0]
		for _, r := range readers {
			got, err := r.read()
			if err != nil {
				return err
			}
			lines = append(lines, got...)
		}
	}
}

// logReaders returns a reader for each node's log, and for the shared log of a single-process cluster.
func (c *Client) logReaders(names []string) (readers []*logReader) {
	supervisor, _ := process.Supervisor(c.Dir).Find()
	if supervisor.WholeCluster {
		c.Note("all nodes share the log of `meridian serve`, which is its standard error unless it has --detach")
		readers = append(readers, &logReader{node: "serve", path: c.Dir.SupervisorLog()})
	}
	for _, name := range names {
		path := c.Dir.Node(name).Log()
		switch name {
		case startfail.Gateway:
			path = c.Dir.GatewayLog()
		case startfail.Supervisor:
			if supervisor.WholeCluster { // already listed
				continue
			}
			path = c.Dir.SupervisorLog()
		}
		readers = append(readers, &logReader{node: name, path: path})
	}
	return readers
}

// downloadProcessLogs updates the local copies of the process logs of those nodes that run on other hosts.
func (c *Client) downloadProcessLogs(ctx context.Context, nodes []string) error {
	nameInNodeDir := filepath.Base(c.Dir.Node("").Log())
	return c.fetch(ctx, nodes, nameInNodeDir)
}

// logReader tails one node's log file.
type logReader struct {
	node, path  string
	file        *os.File
	buf         *bufio.Reader
	partialLine string // kept until its newline arrives
	time        string // most recent timestamp seen
}

// read returns the complete lines appended to a node's log file since the previous call. An incomplete last
// line stays in r.part until a later call reads the rest.
func (r *logReader) read() (lines []Line, err error) {
	if r.file == nil {
		f, err := os.Open(r.path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil // the node has never run
		}
		if err != nil {
			return nil, err
		}
		r.file, r.buf = f, bufio.NewReaderSize(f, maxLine)
	}
	if r.truncated() { // the log reached its size limit and was cut, so start again from the top
		_, _ = r.file.Seek(0, io.SeekStart)
		r.buf.Reset(r.file)
		r.partialLine = ""
	}
	for {
		chunk, err := r.buf.ReadSlice('\n')
		r.partialLine += string(chunk)
		if errors.Is(err, io.EOF) {
			return lines, nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) { // a line longer than the buffer is split
			return lines, err
		}
		text := strings.TrimSuffix(r.partialLine, "\n")
		r.partialLine = ""
		if t := parseTimestamp(text); t != "" { // a line without one sorts with the line before it
			r.time = t
		}
		lines = append(lines, Line{Node: r.node, Text: text, time: r.time})
	}
}

// truncated reports whether the log is now shorter than the read position, as it is after it has
// reached its size limit.
func (r *logReader) truncated() bool {
	at, err := r.file.Seek(0, io.SeekCurrent)
	if err != nil {
		return false
	}
	info, err := r.file.Stat()
	return err == nil && info.Size() < at
}

func (r *logReader) close() {
	if r.file != nil {
		r.file.Close()
	}
}

// parseTimestamp returns a log line's leading timestamp in a fixed-width UTC form that sorts
// lexically, or "" if the line has none.
func parseTimestamp(text string) string {
	word, _, _ := strings.Cut(text, " ")
	if object, ok := strings.CutPrefix(text, `{"time":"`); ok { // JSON log format
		word, _, _ = strings.Cut(object, `"`)
	}
	t, err := time.Parse(time.RFC3339Nano, strings.TrimPrefix(word, "time="))
	if err != nil {
		return ""
	}
	return t.UTC().Format("2006-01-02T15:04:05.000000000Z")
}
