package raftlog_test

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// A transfer is a snapshot of which the follower has received all but the last byte.
type transfer struct {
	data     []byte
	trickle  time.Duration // see fakeLeader
	last     chan []byte   // the rest to send
	done     chan error
	response raft.InstallSnapshotResponse
}

// beginSnapshot starts to send an empty state at the given index, and returns once the follower waits for the rest.
func (l *fakeLeader) beginSnapshot(term, index uint64) *transfer {
	state := memoryState(l.t)
	state.Apply([]eventlog.Entry{{Index: index, Term: term}})
	frozen, err := state.Snapshot()
	if err != nil {
		l.t.Fatal(err)
	}
	defer frozen.Release()
	var body bytes.Buffer
	size, err := frozen.WriteTo(&body)
	if err != nil {
		l.t.Fatal(err)
	}

	members := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: l.from.LocalAddr()}}}
	request := &raft.InstallSnapshotRequest{
		RPCHeader: l.header, SnapshotVersion: 1, Term: term, LastLogIndex: index, LastLogTerm: term, Size: size,
		Configuration: raft.EncodeConfiguration(members), ConfigurationIndex: 1,
	}
	x := &transfer{data: body.Bytes(), trickle: l.trickle, last: make(chan []byte, 1), done: make(chan error, 1)}
	go func() { x.done <- l.from.InstallSnapshot("n2", l.to, request, &x.response, x) }()
	time.Sleep(10 * time.Millisecond)
	return x
}

func (*transfer) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

// WriteTo implements io.WriterTo, which lets it flush the transport's buffer before it waits.
func (x *transfer) WriteTo(w io.Writer) (int64, error) {
	for i := range len(x.data) - 1 {
		_, _ = w.Write(x.data[i : i+1]) // Flush returns any error
		if err := w.(*bufio.Writer).Flush(); err != nil {
			return 0, err
		}
		time.Sleep(x.trickle)
	}
	last := <-x.last
	if last == nil {
		return 0, errors.New("the sender has crashed")
	}
	_, err := w.Write(last)
	return int64(len(x.data)), err
}

// end sends last as the rest of the snapshot, or closes the connection if it is nil. It returns the outcome.
func (x *transfer) end(last []byte) error {
	x.last <- last
	err := <-x.done
	if err == nil && !x.response.Success {
		return fmt.Errorf("rejected in term %d", x.response.Term)
	}
	return err
}

func (x *transfer) finish() error { return x.end(x.data[len(x.data)-1:]) }

// becomeSuccessor makes later requests come from another node.
func (l *fakeLeader) becomeSuccessor() { l.header.ID = []byte("n3") }

// wantFiles checks the numbers of the follower's unfinished and committed snapshots.
func (l *fakeLeader) wantFiles(unfinished, committed int) {
	l.t.Helper()
	synctest.Wait()
	names, err := l.files.List("snapshots")
	if err != nil {
		l.t.Fatal(err)
	}
	count := func(part string) int {
		return len(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.Contains(name, part) }))
	}
	if count("tmp-") != unfinished || count(".meta") != committed {
		l.t.Errorf("the follower has %q, want %d unfinished and %d committed snapshots", names, unfinished, committed)
	}
}

func TestFollowerServesRaftWhileItReceivesSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		x := l.beginSnapshot(3, 5)
		l.wantFiles(1, 0)

		var vote raft.RequestVoteResponse
		err := l.from.RequestVote("n2", l.to, &raft.RequestVoteRequest{RPCHeader: l.header, Term: 4}, &vote)
		if err != nil || !vote.Granted {
			t.Errorf("the follower did not vote: %v", err)
		}
		l.becomeSuccessor()
		l.entries(4, 0, 0, 2, 2)

		if err := x.finish(); err == nil {
			t.Error("the follower accepted the snapshot of a deposed sender")
		}
		l.wantFiles(0, 0)
	})
}

// On a link with regular outages, a long transfer would never finish if each outage restarted it.
func TestSnapshotSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		x := l.beginSnapshot(3, 5)
		time.Sleep(20 * time.Second)
		if err := x.finish(); err != nil {
			t.Errorf("the follower rejected the snapshot: %v", err)
		}
		l.wantFiles(0, 1)
		if at := l.state.Applied(); at.Index != 5 {
			t.Errorf("the follower is at %+v, want index 5", at)
		}
		if members, err := l.log.Members(t.Context()); len(members) != 1 {
			t.Errorf("the follower has the members %v, want the snapshot's: %v", members, err)
		}
	})
}

// A leader that needs the follower for its quorum is re-elected after each outage, and then sends the snapshot again.
func TestSnapshotSurvivesReelection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		first := l.beginSnapshot(3, 5)
		l.entries(4, 0, 0, 0, 0)
		second := l.beginSnapshot(4, 5)
		l.entries(5, 0, 0, 0, 0)
		third := l.beginSnapshot(5, 5)
		time.Sleep(2 * time.Second)
		l.wantFiles(1, 0)

		l.entries(5, 0, 0, 0, 0)
		_ = first.finish() // the response is of no use to the sender, whose term has ended
		l.wantFiles(0, 1)
		if at := l.state.Applied(); at.Index != 5 {
			t.Errorf("the follower is at %+v, want index 5", at)
		}
		if err := second.finish(); err == nil {
			t.Error("the follower acknowledged a transfer that a later one has superseded")
		}
		if err := third.finish(); err != nil {
			t.Errorf("the follower did not acknowledge the snapshot in the current term: %v", err)
		}
		l.wantFiles(0, 1)
	})
}

func TestSilentTransferYieldsToReelectedSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		dead := l.beginSnapshot(3, 5)
		l.entries(4, 0, 0, 0, 0)
		abandoned := l.beginSnapshot(4, 5)
		began := time.Now()
		if err := l.beginSnapshot(4, 5).finish(); err != nil {
			t.Errorf("the follower rejected the last transfer: %v", err)
		}
		if took := time.Since(began); took > 5*time.Second {
			t.Errorf("the last transfer waited for %s of virtual time", took)
		}
		l.wantFiles(0, 1)
		for _, x := range []*transfer{dead, abandoned} {
			if err := x.finish(); err == nil {
				t.Error("the follower acknowledged a snapshot that it has discarded")
			}
		}
	})
}

func TestSlowTransferDoesNotYield(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		l.trickle = 100 * time.Millisecond // the transfer takes over ten seconds
		slow := l.beginSnapshot(3, 5)
		slow.last <- slow.data[len(slow.data)-1:]
		l.trickle = 0
		l.entries(4, 0, 0, 0, 0)
		waiting := l.beginSnapshot(4, 5)
		for range 100 {
			time.Sleep(200 * time.Millisecond)
			l.entries(4, 0, 0, 0, 0)
		}
		l.wantFiles(0, 1)
		<-slow.done
		if err := waiting.finish(); err != nil {
			t.Errorf("the follower did not acknowledge the snapshot in the current term: %v", err)
		}
	})
}

func TestSnapshotThatArrivesInElectionWaitsForTheWinner(t *testing.T) {
	for _, reelected := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			l := newFakeLeader(t)
			x := l.beginSnapshot(3, 5)
			request := &raft.RequestVoteRequest{RPCHeader: l.header, Term: 4}
			if err := l.from.RequestVote("n2", l.to, request, new(raft.RequestVoteResponse)); err != nil {
				t.Fatal(err)
			}
			x.last <- x.data[len(x.data)-1:]
			time.Sleep(2 * time.Second)
			l.wantFiles(1, 0)

			committed := 1
			if !reelected {
				l.becomeSuccessor()
				committed = 0
			}
			l.entries(4, 0, 0, 0, 0)
			<-x.done
			l.wantFiles(0, committed)
		})
	}
}

// The rest of a discarded snapshot must neither occupy the link nor be read as a request.
func TestDiscardedTransferLosesItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		l.entries(4, 0, 0, 0, 0)
		const size = 64 << 20
		request := &raft.InstallSnapshotRequest{
			RPCHeader: l.header, SnapshotVersion: 1, Term: 3, LastLogIndex: 5, Size: size,
		}
		body := bytes.NewReader(make([]byte, size))
		err := l.from.InstallSnapshot("n2", l.to, request, new(raft.InstallSnapshotResponse), struct{ io.Reader }{body})
		if err == nil {
			t.Error("the deposed sender got a response, want a closed connection")
		}
		if body.Len() == 0 {
			t.Error("the follower has read the whole snapshot")
		}
	})
}

func TestBadSnapshotIsNotInstalled(t *testing.T) {
	for name, last := range map[string]func(byte) []byte{
		"short":   func(byte) []byte { return nil },
		"corrupt": func(b byte) []byte { return []byte{^b} },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t)
				x := l.beginSnapshot(3, 5)
				if err := x.end(last(x.data[len(x.data)-1])); err == nil {
					t.Error("the follower accepted the snapshot")
				}
				l.wantFiles(0, 0)
				l.snapshot() // the leader's next attempt
				l.wantFiles(0, 1)
			})
		})
	}
}

func TestNewerTransferDiscardsOlder(t *testing.T) {
	for _, index := range []uint64{4, 5, 6} {
		synctest.Test(t, func(t *testing.T) {
			l := newFakeLeader(t)
			older := l.beginSnapshot(3, 5)
			newer := l.beginSnapshot(3, index)
			l.wantFiles(1, 0)
			if err := older.finish(); err == nil {
				t.Error("the follower acknowledged a snapshot that it has discarded")
			}
			if err := newer.finish(); err != nil {
				t.Errorf("the follower rejected the newer snapshot, at index %d: %v", index, err)
			}
			l.wantFiles(0, 1)
		})
	}
}

func TestObsoleteSnapshotIsNotStored(t *testing.T) {
	for name, tc := range map[string]struct {
		overtake     func(*fakeLeader)
		acknowledged bool
	}{
		"deposed sender": {func(l *fakeLeader) {
			l.becomeSuccessor()
			l.entries(4, 0, 0, 1, 0)
		}, false},
		"applied entries": {func(l *fakeLeader) { l.entries(3, 0, 0, 5, 5) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t)
				silent := l.beginSnapshot(3, 5)
				tc.overtake(l)
				time.Sleep(2 * time.Second)
				l.wantFiles(0, 0)

				wanted := l.beginSnapshot(4, 9)
				late := l.beginSnapshot(3, 5)
				l.wantFiles(1, 0)
				if err := silent.finish(); err == nil {
					t.Error("the follower acknowledged a snapshot that it has discarded")
				}
				if err := late.finish(); (err == nil) != tc.acknowledged {
					t.Errorf("the sender got %v, want an acknowledgment: %t", err, tc.acknowledged)
				}
				if err := wanted.finish(); err != nil {
					t.Errorf("an obsolete snapshot has displaced one that the follower needs: %v", err)
				}
				l.wantFiles(0, 1)
			})
		})
	}
}

func TestCloseDiscardsTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowWrites := func(c *raftlog.Config) { c.OnWrite = func(string) { time.Sleep(time.Second) } }
		l := newFakeLeader(t, slowWrites)
		x := l.beginSnapshot(3, 5)
		if err := l.log.Close(); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second) // a transfer that outlived Close would create its file now
		l.wantFiles(0, 0)
		if err := x.finish(); err == nil {
			t.Error("a closed log accepted the snapshot")
		}
	})
}

func TestWriteErrorInTransferIsFatal(t *testing.T) {
	for _, failing := range []string{"make snapshot", "write snapshot"} {
		synctest.Test(t, func(t *testing.T) {
			fatal := make(chan error, 1)
			l := newFakeLeader(t, func(c *raftlog.Config) {
				c.Fatal = func(err error) { fatal <- err }
				c.Intercept = func(op string, do func() error) error {
					if op == failing {
						return syscall.ENOSPC
					}
					return do()
				}
			})
			if err := l.beginSnapshot(3, 5).finish(); err == nil {
				t.Errorf("%s failed, but the follower accepted the snapshot", failing)
			}
			if err := <-fatal; !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("%s: the node stopped with %v, want the disk's error", failing, err)
			}
			l.wantFiles(0, 0)
		})
	}
}
