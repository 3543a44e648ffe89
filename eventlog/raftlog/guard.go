package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

var (
	_ raft.LogStore    = (*guard)(nil)
	_ raft.StableStore = (*guard)(nil)
)

// guard wraps Raft's log and stable stores with checksums and fail-stop error handling. The first
// failure calls fatal, and every later call fails. Retrying is unsafe because a failed fsync may
// drop the dirty pages, so that the retry appears to succeed. Checksum mismatches and bbolt panics
// (a double free, a truncated mmap) also count as failures.
type guard struct {
	logs   raft.LogStore
	stable raft.StableStore
	fatal  func(error)
	failed atomic.Pointer[failure]
	stalls stallDetector
	// onAppend, if set, is called after each durable write of log entries.
	onAppend     func(entries int, elapsed time.Duration)
	bytes        atomic.Int64    // size of the log entries written since the last snapshot
	needSnapshot chan struct{}   // signaled when bytes reaches snapshotBytes
	onWrite      func(op string) // see Config.OnWrite

	intercept func(op string, do func() error) error // see Config.Intercept

	voteTerm []byte // the term of the vote that Raft's main loop is storing; see Set
}

// The keys under which hashicorp/raft stores a vote.
const (
	keyVoteTerm      = "LastVoteTerm"
	keyVoteCandidate = "LastVoteCand"
)

// A failure is the error that ended the use of the stores.
type failure struct {
	err      error
	reported sync.WaitGroup // done when guard.fatal has returned
}

// wait returns the error once guard.fatal has returned, which in production is never. Raft panics on some
// errors, and must not do so while the process reports the failure and exits with the proper code.
func (f *failure) wait() error {
	f.reported.Wait()
	return f.err
}

// write runs the disk write f with the guard's fail-stop error handling, calling the OnWrite test
// hook before and after.
func (g *guard) write(op string, f func() error) error {
	g.callHook(op)
	defer g.callHook(op)
	return g.do(op, f)
}

// writeTimeout is how long a log write may take before the disk counts as failed. Linux times out a
// disk command after 30 seconds, so a disk that is only busy responds sooner.
const writeTimeout = 30 * time.Second

// writeWithWatchdog is like write but fails the node after writeTimeout. It is for writes that
// block Raft's main loop. A leader makes way for another much sooner; see stallTransport.
func (g *guard) writeWithWatchdog(op string, f func() error) error {
	defer g.stalls.watch(op, writeStallTimeout)()
	var done atomic.Bool
	watchdog := time.AfterFunc(writeTimeout/2, func() {
		// The timeout is split into two waits. If the process is suspended for a long time, only
		// one of them expires, so the pause is not mistaken for a hung disk.
		time.Sleep(writeTimeout / 2)
		if !done.Load() {
			// The next write returns this error.
			_ = g.fail(fmt.Errorf("raft log: %s: disk did not respond within %v", op, writeTimeout))
		}
	})
	defer watchdog.Stop()
	defer done.Store(true)
	return g.write(op, f)
}

// callHook calls the Config.OnWrite test hook, if set.
func (g *guard) callHook(op string) {
	if g.onWrite != nil {
		g.onWrite(op)
	}
}

func (g *guard) do(op string, f func() error) (err error) {
	if failed := g.failed.Load(); failed != nil {
		return failed.wait()
	}
	// bbolt mmaps its file, so I/O errors arrive as memory faults.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
		if err != nil && !isNotFound(err) {
			err = g.fail(fmt.Errorf("raft log: %s: %w", op, err))
		}
	}()
	if g.intercept != nil {
		return g.intercept(op, f)
	}
	return f()
}

func (g *guard) fail(err error) error {
	first := &failure{err: err}
	first.reported.Add(1)
	defer first.reported.Done()
	if g.failed.CompareAndSwap(nil, first) {
		g.fatal(err)
	} else {
		g.failed.Load().reported.Wait()
	}
	return err
}

// isNotFound reports whether err means a missing log entry or stable-store key. hashicorp/raft has
// no sentinel error for a missing key and matches on the text.
func isNotFound(err error) bool {
	return errors.Is(err, raft.ErrLogNotFound) || err.Error() == "not found"
}

// FirstIndex implements raft.LogStore.
func (g *guard) FirstIndex() (i uint64, err error) {
	err = g.do("read first index", func() (err error) {
		i, err = g.logs.FirstIndex()
		return err
	})
	return i, err
}

// LastIndex implements raft.LogStore.
func (g *guard) LastIndex() (i uint64, err error) {
	err = g.do("read last index", func() (err error) {
		i, err = g.logs.LastIndex()
		return err
	})
	return i, err
}

// GetLog implements raft.LogStore.
func (g *guard) GetLog(index uint64, log *raft.Log) error {
	return g.do(fmt.Sprintf("read entry %d", index), func() error {
		if err := g.logs.GetLog(index, log); err != nil {
			return err
		}
		return stripChecksum(index, log)
	})
}

// StoreLog implements raft.LogStore.
func (g *guard) StoreLog(log *raft.Log) error { return g.StoreLogs([]*raft.Log{log}) }

// StoreLogs implements raft.LogStore.
func (g *guard) StoreLogs(logs []*raft.Log) error {
	framed, size := make([]*raft.Log, len(logs)), 0
	for i, l := range logs {
		framed[i] = withChecksum(l)
		size += len(l.Data)
	}
	started := time.Now()
	err := g.writeWithWatchdog("write entries", func() error { return g.logs.StoreLogs(framed) })
	if err == nil && g.onAppend != nil {
		g.onAppend(len(logs), time.Since(started))
	}
	if g.bytes.Add(int64(size)) >= snapshotBytes {
		select {
		case g.needSnapshot <- struct{}{}:
		default: // a snapshot is already in progress
		}
	}
	return err
}

// DeleteRange implements raft.LogStore.
func (g *guard) DeleteRange(first, last uint64) error {
	return g.writeWithWatchdog("delete entries", func() error { return g.logs.DeleteRange(first, last) })
}

// Set implements raft.StableStore.
//
// hashicorp/raft stores a vote in two writes, the term first. A crash between them would turn the previous vote
// into one for the new term, which the node would repeat without comparing logs. Set therefore stores the term
// last. A crash then leaves the new candidate with the term of the previous vote, which has already ended.
func (g *guard) Set(key, value []byte) error {
	switch string(key) {
	case keyVoteTerm:
		g.voteTerm = value
		return nil
	case keyVoteCandidate:
		if err := g.store(key, value); err != nil {
			return err
		}
		return g.store([]byte(keyVoteTerm), g.voteTerm)
	}
	return g.store(key, value)
}

func (g *guard) store(key, value []byte) error {
	return g.writeWithWatchdog("write "+string(key), func() error {
		return g.stable.Set(key, valueWithChecksum(key, value))
	})
}

// Get implements raft.StableStore.
func (g *guard) Get(key []byte) (value []byte, err error) {
	err = g.do("read "+string(key), func() (err error) {
		value, err = g.stable.Get(key)
		if err == nil {
			value, err = stripValueChecksum(key, value)
		}
		return err
	})
	return value, err
}

// SetUint64 implements raft.StableStore.
func (g *guard) SetUint64(key []byte, value uint64) error {
	return g.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore.
func (g *guard) GetUint64(key []byte) (uint64, error) {
	b, err := g.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, g.fail(fmt.Errorf("raft log: read %s: value has %d bytes, want 8", key, len(b)))
	}
	return binary.BigEndian.Uint64(b), nil
}
