package faultlog

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// compactEvery is the growth of the file, in bytes, after which a writer compacts it.
const compactEvery = 1 << 20

// Path returns the file that holds the history of the cluster in dir.
func Path(dir layout.Dir) string { return filepath.Join(string(dir), "fault-history.jsonl") }

// A Log reads and writes the history of one cluster. Any number of Logs, in any processes, can use a
// history concurrently.
type Log struct {
	dir  layout.Dir
	warn func(format string, args ...any)

	mu     sync.Mutex
	read   fs.FileInfo // of the file that cached was read from
	cached History
}

// Open returns the log of the cluster in dir, without any I/O. If dir is empty, the log stays empty.
//
// A fault must be injected or healed even if the disk is full, so the methods that write report their
// errors to warn, which may be nil.
func Open(dir layout.Dir, warn func(format string, args ...any)) *Log {
	return &Log{dir: dir, warn: warn}
}

// Begin records that faults begin. Each one ends a different fault with the same ID.
func (l *Log) Begin(faults ...Fault) {
	if len(faults) > 0 {
		l.write(change{Begin: faults})
	}
}

// End records that the faults with the given IDs have ended, if they were active.
func (l *Log) End(ids ...string) {
	if len(ids) > 0 {
		l.write(change{End: ids})
	}
}

// EndAt is like End for a fault that is found to have ended earlier.
func (l *Log) EndAt(at time.Time, id string) { l.write(change{At: at, End: []string{id}}) }

// EndAll records that all faults of the given kinds have ended.
func (l *Log) EndAll(kinds ...fault.Kind) { l.write(change{EndKinds: kinds}) }

// During records that an action begins. The caller must call end with the action's result.
func (l *Log) During(action Fault) (end func(error)) {
	action.ID = string(action.Kind) + ":" + rand.Text()[:8]
	l.Begin(action)
	return func(err error) {
		c := change{End: []string{action.ID}}
		if err != nil {
			c.Error = fmt.Sprintf("%.300s", err)
		}
		l.write(c)
	}
}

// BeginStored records the network faults, replication settings and request quotas that the data
// directory holds. Call it after changing their files, before sending them to the nodes.
func (l *Log) BeginStored() { l.writeStored(nil) }

// SyncStored is like BeginStored, and also ends those that the directory no longer holds. Call it once
// the nodes have applied a change.
func (l *Log) SyncStored() { l.writeStored(storedKinds()) }

func (l *Log) writeStored(end []fault.Kind) {
	l.report(l.append(func() (change, error) {
		// Read under the lock, so that a concurrent writer cannot record a later state first.
		active, err := stored(l.dir)
		return change{Begin: active, EndKinds: end}, err
	}))
}

func (l *Log) write(c change) {
	l.report(l.append(func() (change, error) { return c, nil }))
}

func (l *Log) report(err error) {
	// A missing directory was purged, along with its history.
	if err != nil && l.warn != nil && !errors.Is(err, fs.ErrNotExist) {
		l.warn("the history of faults lacks a change: %v", err)
	}
}

// append adds the change that build returns to the log file, as one line. build runs under the file's
// lock. The file is compacted whenever its size crosses a multiple of compactEvery. A Log without a
// directory records nothing.
func (l *Log) append(build func() (change, error)) error {
	if l.dir == "" {
		return nil
	}
	f, size, err := openLocked(Path(l.dir))
	if err != nil {
		return err
	}
	defer f.Close()
	c, err := build()
	if err != nil {
		return err
	}
	if c.At.IsZero() {
		c.At = time.Now()
	}
	line, err := encode(c)
	if err != nil {
		return err
	}
	if !endsWithNewline(f, size) { // an earlier write was cut short
		line = append([]byte("\n"), line...)
	}
	if _, err := f.Write(line); err != nil {
		return err
	}
	if (size+int64(len(line)))/compactEvery == size/compactEvery {
		return nil
	}
	return compact(f.Name())
}

func encode(c change) ([]byte, error) {
	c.At = c.At.UTC()
	line, err := json.Marshal(c)
	return append(line, '\n'), err
}

func endsWithNewline(f *os.File, size int64) bool {
	last := []byte{'\n'}
	_, _ = f.ReadAt(last, size-1) // fails for an empty file, which needs no newline
	return last[0] == '\n'
}

// openLocked opens the file for appending, and returns it with its size. Closing it releases the lock.
func openLocked(path string) (*os.File, int64, error) {
	for {
		f, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o644)
		if err != nil {
			return nil, 0, err
		}
		lockErr := lock(f)
		opened, statErr := f.Stat()
		current, err := os.Stat(path)
		err = errors.Join(lockErr, statErr, err)
		if err == nil && os.SameFile(opened, current) {
			return f, opened.Size(), nil
		}
		f.Close()
		if err != nil {
			return nil, 0, err
		}
		// The previous holder of the lock has compacted the file, which replaces it.
	}
}

// compact replaces the locked file with one line that holds its newest entries.
func compact(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	now := time.Now()
	line, err := encode(change{At: now, Snapshot: replay(text).trimmed(MaxEnded, now)})
	if err != nil {
		return err
	}
	return layout.WriteText(path, line, 0o644)
}

// Read returns the history. It is cheap to poll, because it parses the file only if that has changed.
func (l *Log) Read() (History, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.refresh(); err != nil {
		return History{}, fmt.Errorf("read the history of faults: %w", err)
	}
	return l.cached.at(time.Now()), nil
}

// refresh rebuilds l.cached from the log file, unless the file is missing or has the same size and
// modification time as at the last read.
func (l *Log) refresh() error {
	if l.dir == "" {
		return nil
	}
	f, err := os.Open(Path(l.dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if l.read != nil && info.Size() == l.read.Size() && info.ModTime().Equal(l.read.ModTime()) {
		return nil
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return err
	}
	l.cached = replay(text).History
	l.read = info
	return nil
}
