package raftlog_test

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
)

// A transfer is a snapshot of which the follower has received all but the last byte.
type transfer struct {
	data     []byte
	last     chan []byte // the rest to send
	done     chan error
	response raft.InstallSnapshotResponse
}

// startSnapshot starts to send an empty state at the given position, and returns once the follower waits for the rest.
func (l *fakeLeader) startSnapshot(at eventlog.Position) *transfer {
	state := memoryState(l.t)
	state.Apply([]eventlog.Entry{{Index: at.Index, Term: at.Term}})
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
		RPCHeader: l.header, SnapshotVersion: 1, Term: at.Term, LastLogIndex: at.Index, LastLogTerm: at.Term,
		Size: size, Configuration: raft.EncodeConfiguration(members), ConfigurationIndex: 1,
	}
	x := &transfer{data: body.Bytes(), last: make(chan []byte, 1), done: make(chan error, 1)}
	go func() { x.done <- l.from.InstallSnapshot("n2", l.to, request, &x.response, x) }()
	time.Sleep(10 * time.Millisecond)
	return x
}

func (*transfer) Read([]byte) (int, error) { return 0, errors.ErrUnsupported }

// WriteTo implements io.WriterTo, which lets it flush the transport's buffer before it waits.
func (tr *transfer) WriteTo(w io.Writer) (int64, error) {
	_, _ = w.Write(tr.data[:len(tr.data)-1]) // Flush returns any error
	if err := w.(*bufio.Writer).Flush(); err != nil {
		return 0, err
	}
	last := <-tr.last
	if last == nil {
		return 0, errors.New("the sender has crashed")
	}
	_, err := w.Write(last)
	return int64(len(tr.data)), err
}

// end sends last as the rest of the snapshot, or closes the connection if it is nil. It returns the outcome.
func (tr *transfer) end(last []byte) error {
	tr.last <- last
	err := <-tr.done
	if err == nil && !tr.response.Success {
		return fmt.Errorf("rejected in term %d", tr.response.Term)
	}
	return err
}

func (tr *transfer) finish() error { return tr.end(tr.data[len(tr.data)-1:]) }

// becomeSuccessor makes later requests come from another node.
func (l *fakeLeader) becomeSuccessor() { l.header.ID = []byte("n3") }

type fileCounts struct{ unfinished, committed int }

// wantFiles checks the numbers of the follower's unfinished and committed snapshots.
func (l *fakeLeader) wantFiles(want fileCounts) {
	l.t.Helper()
	synctest.Wait()
	names, err := l.files.List("snapshots")
	if err != nil {
		l.t.Fatal(err)
	}
	count := func(part string) int {
		return len(slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.Contains(name, part) }))
	}
	if count("tmp-") != want.unfinished || count(".meta") != want.committed {
		l.t.Errorf("the follower has %q, want snapshots %+v", names, want)
	}
}

func TestFollowerServesRaftWhileItReceivesSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
		l.wantFiles(fileCounts{unfinished: 1})

		var vote raft.RequestVoteResponse
		err := l.from.RequestVote("n2", l.to, &raft.RequestVoteRequest{RPCHeader: l.header, Term: 4}, &vote)
		if err != nil || !vote.Granted {
			t.Errorf("the follower did not vote: %v", err)
		}
		l.becomeSuccessor()
		l.entries(appendArgs{term: 4, last: 2, commit: 2})

		if err := x.finish(); err == nil {
			t.Error("the follower accepted the snapshot of a deposed sender")
		}
		l.wantFiles(fileCounts{})
	})
}

// On a link with regular outages, a long transfer would never finish if each outage restarted it.
func TestSnapshotSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
		time.Sleep(20 * time.Second)
		if err := x.finish(); err != nil {
			t.Errorf("the follower rejected the snapshot: %v", err)
		}
		l.wantFiles(fileCounts{committed: 1})
		if at := l.state.Applied(); at.Index != 5 {
			t.Errorf("the follower is at %+v, want index 5", at)
		}
		if members, err := l.log.Members(t.Context()); len(members) != 1 {
			t.Errorf("the follower has the members %v, want the snapshot's: %v", members, err)
		}
	})
}

// slowSnapshots is a transport that takes about ten seconds to send a snapshot.
type slowSnapshots struct {
	raftlog.Transport
	terms chan<- uint64 // gets the term of each transfer
}

func (s slowSnapshots) InstallSnapshot(
	id raft.ServerID, to raft.ServerAddress,
	request *raft.InstallSnapshotRequest, response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	s.terms <- request.Term
	all, err := io.ReadAll(data) // the transfer outlasts the timeout of the in-memory transport, and so data
	if err != nil {
		return err
	}
	slow := slowReader{iotest.OneByteReader(bytes.NewReader(all)), 10 * time.Second / time.Duration(request.Size)}
	return s.Transport.InstallSnapshot(id, to, request, response, slow)
}

type slowReader struct {
	io.Reader
	delay time.Duration
}

func (r slowReader) Read(b []byte) (int, error) {
	time.Sleep(r.delay)
	return r.Reader.Read(b)
}

// A leader that needs the follower for its quorum is re-elected after each outage.
func TestReelectedLeaderDoesNotResendSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		terms := make(chan uint64, 100)
		c := newCluster(t, options{
			snapshots: raftlog.Snapshots{Trailing: 2},
			change:    func(c *raftlog.Config) { c.Transport = slowSnapshots{c.Transport, terms} },
		})
		defer c.Close()
		c.Isolate(2)
		time.Sleep(5 * time.Second)
		if c.servers[1].log.Leadership().Leader {
			c.servers[0], c.servers[1] = c.servers[1], c.servers[0]
		}
		leader := c.servers[0]
		appendTo(t, leader, 20)
		if err := leader.log.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.Heal()
		term := <-terms
		time.Sleep(time.Second)
		appendTo(t, leader, 1) // so that a second snapshot would differ from the first

		c.Isolate(1)
		c.Isolate(2)
		time.Sleep(2 * time.Second)
		c.net.Heal(c.servers[2].addr)
		time.Sleep(9 * time.Second)

		if now := leader.log.Leadership(); !now.Leader || now.Term == term {
			t.Fatalf("the sender's leadership is %+v, want a term after %d", now, term)
		}
		if got, want := c.servers[2].state.Meta().Seq, leader.state.Meta().Seq; got != want {
			t.Errorf("the follower is at record %d, want %d", got, want)
		}
		for len(terms) > 0 {
			if later := <-terms; later != term {
				t.Errorf("the leader began another transfer in term %d", later)
			}
		}
	})
}

// offerEntry sends the entry after a snapshot at index 5 of term 3.
func (l *fakeLeader) offerEntry(term uint64) (raft.AppendEntriesResponse, error) {
	request := l.request(appendArgs{term: term, prev: 5, prevTerm: 3, last: 6})
	var response raft.AppendEntriesResponse
	err := l.from.AppendEntries("n2", l.to, request, &response)
	return response, err
}

func TestOnlyEntriesOfReelectedSenderWait(t *testing.T) {
	for name, tc := range map[string]struct {
		sender    string
		term      uint64
		postponed bool
	}{
		"re-elected sender": {"n1", 4, true},
		"same term":         {"n1", 3, false},
		"successor":         {"n3", 4, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t)
				x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
				defer func() { _ = x.end(nil) }()
				l.header.ID = []byte(tc.sender)
				if _, err := l.offerEntry(tc.term); (err != nil) != tc.postponed {
					t.Errorf("the sender got %v, want an error: %t", err, tc.postponed)
				}
			})
		})
	}
}

func TestSilentTransferYieldsToReelectedSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		dead := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
		l.entries(appendArgs{term: 4})
		if _, err := l.offerEntry(4); err == nil || !strings.Contains(err.Error(), "still receiving") {
			t.Errorf("the sender got %v, want the reason why its entry must wait", err)
		}
		l.wantFiles(fileCounts{unfinished: 1})

		time.Sleep(3 * time.Second)
		l.wantFiles(fileCounts{})
		if response, err := l.offerEntry(4); err != nil || response.Success {
			t.Errorf("the sender got %+v and %v, want a rejection, after which it starts over", response, err)
		}
		if err := dead.finish(); err == nil {
			t.Error("the follower acknowledged a snapshot that it has discarded")
		}
	})
}

func TestSilenceLimitGrowsWithElectionTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t, func(c *raftlog.Config) { c.Timeouts.Election = 5 * time.Second })
		x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
		if _, err := l.offerEntry(4); err == nil {
			t.Error("the follower did not postpone the entry")
		}
		time.Sleep(10 * time.Second)
		l.entries(appendArgs{term: 4})
		_ = x.finish() // the response is of no use to the sender, whose term has ended
		l.wantFiles(fileCounts{committed: 1})
	})
}

// A sender that gives up on a slow restore sends the snapshot again.
func TestSnapshotThatIsBeingRestoredIsNotStoredAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var created atomic.Int32
		l := newFakeLeader(t, func(c *raftlog.Config) {
			c.Intercept = func(op string, do func() error) error {
				if op == "make snapshot" {
					created.Add(1)
				}
				return do()
			}
		})
		l.restoreTime = time.Second
		var first sync.WaitGroup
		first.Go(l.snapshot)
		time.Sleep(time.Second / 2)
		l.snapshot()
		first.Wait()
		if n := created.Load(); n != 1 {
			t.Errorf("the follower created %d snapshots, want one", n)
		}
	})
}

func TestSnapshotThatArrivesInElectionWaitsForTheWinner(t *testing.T) {
	for _, reelected := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			l := newFakeLeader(t)
			x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
			request := &raft.RequestVoteRequest{RPCHeader: l.header, Term: 4}
			if err := l.from.RequestVote("n2", l.to, request, new(raft.RequestVoteResponse)); err != nil {
				t.Fatal(err)
			}
			x.last <- x.data[len(x.data)-1:]
			time.Sleep(2 * time.Second)
			l.wantFiles(fileCounts{unfinished: 1})

			committed := 1
			if !reelected {
				l.becomeSuccessor()
				committed = 0
			}
			l.entries(appendArgs{term: 4})
			<-x.done
			l.wantFiles(fileCounts{committed: committed})
		})
	}
}

// The rest of a discarded snapshot must neither occupy the link nor be read as a request.
func TestDiscardedTransferLosesItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		l.entries(appendArgs{term: 4})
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

func TestSkippedTransferEndsWithItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		l.entries(appendArgs{term: 3, last: 5, commit: 5})
		x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
		l.entries(appendArgs{term: 4})
		time.Sleep(time.Second)
		if err := x.finish(); err == nil {
			t.Error("the deposed sender got a response, want a closed connection")
		}
	})
}

func TestDiscardedTransferLogsNoError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged bytes.Buffer
		log := slog.New(slog.NewTextHandler(&logged, nil))
		l := newLoggingFakeLeader(t, log)
		l.entries(appendArgs{term: 4})
		_ = l.startSnapshot(eventlog.Position{Term: 3, Index: 5}).finish() // fails, because its term has ended
		synctest.Wait()
		if !strings.Contains(logged.String(), "discarded a Raft snapshot") {
			t.Errorf("the follower has not logged the discarded snapshot:\n%s", &logged)
		}
		if strings.Contains(logged.String(), "level=ERROR") {
			t.Errorf("the follower has logged an error:\n%s", &logged)
		}
	})
}

func TestSnapshotOfUnknownVersionIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFakeLeader(t)
		request := &raft.InstallSnapshotRequest{RPCHeader: l.header, SnapshotVersion: 2, Term: 3, LastLogIndex: 5}
		var response raft.InstallSnapshotResponse
		err := l.from.InstallSnapshot("n2", l.to, request, &response, strings.NewReader(""))
		if err == nil || strings.Contains(err.Error(), "version") {
			t.Errorf("got the response %+v, %v; want a closed connection", response, err)
		}
		l.wantFiles(fileCounts{})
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
				x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
				if err := x.end(last(x.data[len(x.data)-1])); err == nil {
					t.Error("the follower accepted the snapshot")
				}
				l.wantFiles(fileCounts{})
				l.snapshot() // the leader's next attempt
				l.wantFiles(fileCounts{committed: 1})
			})
		})
	}
}

func TestNewerTransferDiscardsOlder(t *testing.T) {
	for _, index := range []uint64{4, 5, 6} {
		synctest.Test(t, func(t *testing.T) {
			l := newFakeLeader(t)
			older := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
			newer := l.startSnapshot(eventlog.Position{Term: 3, Index: index})
			l.wantFiles(fileCounts{unfinished: 1})
			if err := older.finish(); err == nil {
				t.Error("the follower acknowledged a snapshot that it has discarded")
			}
			if err := newer.finish(); err != nil {
				t.Errorf("the follower rejected the newer snapshot, at index %d: %v", index, err)
			}
			l.wantFiles(fileCounts{committed: 1})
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
			l.entries(appendArgs{term: 4, last: 1})
		}, false},
		"applied entries": {func(l *fakeLeader) {
			request := l.request(appendArgs{term: 3, last: 5})
			request.LeaderCommitIndex = 5
			for _, entry := range request.Entries {
				entry.Data = nil // the later snapshot has no records
			}
			if err := l.from.AppendEntries("n2", l.to, request, new(raft.AppendEntriesResponse)); err != nil {
				l.t.Error(err)
			}
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newFakeLeader(t)
				silent := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
				tc.overtake(l)
				time.Sleep(2 * time.Second)
				l.wantFiles(fileCounts{})

				wanted := l.startSnapshot(eventlog.Position{Term: 4, Index: 9})
				late := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
				l.wantFiles(fileCounts{unfinished: 1})
				if err := silent.finish(); err == nil {
					t.Error("the follower acknowledged a snapshot that it has discarded")
				}
				if err := late.finish(); (err == nil) != tc.acknowledged {
					t.Errorf("the sender got %v, want an acknowledgment: %t", err, tc.acknowledged)
				}
				if err := wanted.finish(); err != nil {
					t.Errorf("an obsolete snapshot has displaced one that the follower needs: %v", err)
				}
				l.wantFiles(fileCounts{committed: 1})
			})
		})
	}
}

func TestCloseDiscardsTransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slowWrites := func(c *raftlog.Config) { c.OnWrite = func(string) { time.Sleep(time.Second) } }
		l := newFakeLeader(t, slowWrites)
		x := l.startSnapshot(eventlog.Position{Term: 3, Index: 5})
		if err := l.log.Close(); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second) // a transfer that outlived Close would create its file now
		l.wantFiles(fileCounts{})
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
			if err := l.startSnapshot(eventlog.Position{Term: 3, Index: 5}).finish(); err == nil {
				t.Errorf("%s failed, but the follower accepted the snapshot", failing)
			}
			if err := <-fatal; !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("%s: the node stopped with %v, want the disk's error", failing, err)
			}
			l.wantFiles(fileCounts{})
		})
	}
}
