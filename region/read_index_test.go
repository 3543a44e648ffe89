package region_test

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/eventlog/raftlog"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

// raftLogs returns a function that opens node i's log on real Raft over an in-memory network.
func raftLogs(t *testing.T, net *logtest.Network) func(i int, state eventlog.StateMachine) eventlog.Log {
	var members []raftlog.Member
	for i := range 3 {
		addr := fmt.Sprint("n", i+1)
		members = append(members, raftlog.Member{ID: addr, Addr: addr, Voter: true})
	}
	return func(i int, state eventlog.StateMachine) eventlog.Log {
		fs := vfs.NewMem()
		disk, err := logtest.OpenDisk(fs, "raft", true)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { disk.Close() })
		snapshots, err := logtest.OpenSnapshots(fs, "snapshots")
		if err != nil {
			t.Fatal(err)
		}
		l, err := raftlog.Open(raftlog.Config{
			ID: members[i].ID, Addr: members[i].Addr, Transport: net.Transport(members[i].Addr), StateMachine: state, Bootstrap: members,
			Stores: &raftlog.Stores{Log: disk, Stable: disk, Snapshots: snapshots}, Fatal: func(err error) { t.Errorf("log %d: %v", i, err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
}

// slowMachine is a state machine that delays each Apply.
type slowMachine struct {
	eventlog.StateMachine
	delay atomic.Int64
}

// Apply implements eventlog.StateMachine.
func (s *slowMachine) Apply(entries []eventlog.Entry) []eventlog.Result {
	time.Sleep(time.Duration(s.delay.Load()))
	return s.StateMachine.Apply(entries)
}

// TestFollowerAheadOfLeader covers a follower that applies a committed entry before the leader
// does. Once the follower has served the change, strong and default reads on every node must see it
// too.
func TestFollowerAheadOfLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var states [3]*slowMachine
		open := raftLogs(t, logtest.NewNetwork(nil))
		fx := newFixtureWith(t, fixtureConfig{
			place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
			log: func(i int, state eventlog.StateMachine) eventlog.Log {
				states[i] = &slowMachine{StateMachine: state}
				return open(i, states[i])
			},
		})
		until(t.Context(), func() bool { return slices.ContainsFunc(fx.nodes, (*region.Region).IsLeading) })
		leader := slices.IndexFunc(fx.nodes, (*region.Region).IsLeading)
		for _, r := range fx.nodes {
			until(t.Context(), r.Ready)
		}
		var created kmsapi.CreateKeyResponse
		fx.do(leader, "CreateKey", `{}`, &created)
		key := *created.KeyMetadata.KeyId
		state := func(i int, level string) string {
			out, _, err := fx.callAt(i, "DescribeKey", level, input("KeyId", key))
			if err != nil { // the node may not have the key yet
				return err.Error()
			}
			var described kmsapi.DescribeKeyResponse
			decode(t, out, &described)
			return string(*described.KeyMetadata.KeyState)
		}

		states[leader].delay.Store(int64(100 * time.Millisecond))
		var change sync.WaitGroup
		change.Go(func() { fx.do(leader, "DisableKey", input("KeyId", key), nil) })
		until(t.Context(), func() bool { return state((leader+1)%3, "eventual") == "Disabled" })
		for i := range 3 {
			for _, level := range []string{"strong", "default"} {
				if got := state(i, level); got != "Disabled" {
					t.Errorf("a follower returned Disabled, but node %d (%s) then returned %s", i+1, level, got)
				}
			}
		}
		change.Wait()
	})
}
