package raftlog_test

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// distantStream adds a round-trip time to the connections that it dials, without limiting bandwidth.
type distantStream struct {
	raft.StreamLayer
	rtt *atomic.Int64
}

func (s distantStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := s.StreamLayer.Dial(to, timeout)
	if err != nil {
		return nil, err
	}
	return &distantConn{Conn: conn, rtt: s.rtt}, nil
}

type distantConn struct {
	net.Conn
	rtt    *atomic.Int64
	mu     sync.Mutex
	queued [][]byte
}

func (c *distantConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queued = append(c.queued, bytes.Clone(b))
	time.AfterFunc(time.Duration(c.rtt.Load()), func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		_, _ = c.Conn.Write(c.queued[0]) // the reader sees a broken connection too
		c.queued = c.queued[1:]
	})
	return len(b), nil
}

// TestIdleLeaderSurvivesSlowLinks checks that an idle leader keeps its lease. hashicorp/raft waits for
// each heartbeat's response and then sleeps for 50 to 100 ms, so on a slow link heartbeats alone arrive
// less often than the lease of 250 ms requires. The pipelined RPCs renew it whatever the round-trip time.
func TestIdleLeaderSurvivesSlowLinks(t *testing.T) {
	sizetest.Slow(t)
	const ms = time.Millisecond
	for _, delay := range []time.Duration{140 * ms, 160 * ms, 180 * ms, 200 * ms} {
		t.Run(delay.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network, voters := memnet.New(), members(3)
				var rtt atomic.Int64
				var transports []*raftlog.Network
				for i := range voters {
					host := network.Host()
					l, err := host.Listen("127.0.0.1:0")
					if err != nil {
						t.Fatal(err)
					}
					tr := raftlog.Timeouts{}.NewTransport(distantStream{stream{l, host}, &rtt}, nil, nil)
					defer host.Kill()
					defer tr.Close()
					transports, voters[i].Addr = append(transports, tr), string(tr.LocalAddr())
				}
				var logs []*raftlog.Log
				for i, m := range voters {
					l, err := raftlog.Open(raftlog.Config{
						Dir: t.TempDir(), NoSync: true, ID: m.ID, Addr: m.Addr, Transport: transports[i], StateMachine: memoryState(t), Bootstrap: voters,
						Fatal: func(err error) { t.Error(err) },
					})
					if err != nil {
						t.Fatal(err)
					}
					defer l.Close()
					logs = append(logs, l)
				}
				time.Sleep(10 * time.Second)
				for d := 10 * ms; d <= delay; d += 10 * ms { // a sudden step would itself end the lease
					rtt.Store(int64(d))
					time.Sleep(500 * ms)
				}
				term, leaderless := logs[0].Term(), 0
				const samples = 1200
				for range samples {
					time.Sleep(100 * ms)
					if !slices.ContainsFunc(logs, func(l *raftlog.Log) bool { return l.Leadership().Leader }) {
						leaderless++
					}
				}
				if n := logs[0].Term() - term; n > 0 || leaderless > 0 {
					t.Errorf("%d new terms in two idle minutes, and no leader for %d%% of the time", n, 100*leaderless/samples)
				}
				rtt.Store(0)
				time.Sleep(time.Second)
			})
		})
	}
}
