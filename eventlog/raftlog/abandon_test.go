package raftlog_test

import (
	"bufio"
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// stallSnapshot sends half of a snapshot of term 3. finish sends the rest, and waits for the response.
func (l *fakeLeader) stallSnapshot() (finish func()) {
	half := make([]byte, 1<<20) // more than the transport buffers
	request := &raft.InstallSnapshotRequest{
		RPCHeader: l.header, SnapshotVersion: 1, Term: 3, LastLogIndex: 5, LastLogTerm: 3, Size: 2 * int64(len(half)),
		Configuration: raft.EncodeConfiguration(raft.Configuration{}),
	}
	body, sender := io.Pipe()
	result := make(chan error)
	go func() { result <- l.from.InstallSnapshot("n2", l.to, request, new(raft.InstallSnapshotResponse), body) }()
	_, _ = sender.Write(half)
	return func() {
		_, _ = sender.Write(half)
		sender.Close()
		if err := <-result; err == nil {
			l.t.Error("the follower accepted a snapshot of zeros")
		}
	}
}

func TestStalledSnapshotDoesNotBlockFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		finish := l.stallSnapshot()
		time.Sleep(3 * time.Second)
		l.entries(4, 0, 0, 2, 2) // from the next leader
		finish()
	})
}

func TestStalledSnapshotOfLiveLeaderContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		finish := l.stallSnapshot()
		for range 10 {
			time.Sleep(time.Second)
			l.entries(3, 0, 0, 0, 0) // a heartbeat
		}
		lastHeartbeat := time.Now()
		err := l.from.AppendEntries("n2", l.to, l.request(3, 0, 2), new(raft.AppendEntriesResponse))
		if waited := time.Since(lastHeartbeat); err == nil && waited < time.Second {
			t.Error("the follower accepted entries at once, want it to be still receiving the snapshot")
		}
		finish()
	})
}

// An interruptedBody is a snapshot whose last byte follows an outage.
type interruptedBody struct{ *bytes.Buffer }

func interrupt(body *bytes.Buffer) io.Reader { return interruptedBody{body} }

// WriteTo implements io.WriterTo, which lets it flush the transport's buffer before the outage.
func (b interruptedBody) WriteTo(w io.Writer) (int64, error) {
	first, _ := w.Write(b.Next(b.Len() - 1)) // Flush returns any error
	if err := w.(*bufio.Writer).Flush(); err != nil {
		return 0, err
	}
	time.Sleep(10 * time.Second)
	rest, err := b.Buffer.WriteTo(w)
	return int64(first) + rest, err
}

// On a link with regular outages, a long transfer would never finish if each outage restarted it.
func TestSnapshotSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		if err := l.trySnapshotAt(5, interrupt); err != nil {
			t.Errorf("the follower rejected the snapshot: %v", err)
		}
	})
}
