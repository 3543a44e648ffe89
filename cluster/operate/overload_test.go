package operate_test

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// withOptions runs a test on a cluster in virtual time.
func withOptions(t *testing.T, o operate.Options, test func(*testing.T, *bubbletest.Cluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, bubbletest.New(t, bubbletest.Options{Options: o})) })
}

// firstRegion returns the status of the cluster's first Region.
func firstRegion(t *testing.T, c *bubbletest.Cluster) view.RegionStatus {
	t.Helper()
	return status(t, c.Cluster.Cluster).Regions[0]
}

// slowDown makes each of a disk's operations whose name starts with prefix take d.
func slowDown(c *bubbletest.Cluster, prefix string, d time.Duration, nodes ...string) {
	for _, node := range nodes {
		c.Machines.SetDisk(node, func(op string) time.Duration {
			if strings.HasPrefix(op, prefix) {
				return d / 2 // once before and once after the operation
			}
			return 0
		})
	}
}

// concurrently calls f n times at once, and waits for all calls.
func concurrently(n int, f func(i int)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { f(i) })
	}
	wg.Wait()
}

// metric returns the value of a node's metric.
func metric(t *testing.T, c *bubbletest.Cluster, node, name string) int {
	t.Helper()
	file := c.Client().Layout
	resp, err := c.HTTP.Get("http://" + file.Addr(file.Port) + "/_meridian/nodes/" + node + "/metrics")
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	match := regexp.MustCompile(`(?m)^` + name + `\S* (\d+)$`).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no metric %s", node, name)
	}
	n, err := strconv.Atoi(string(match[1]))
	must(t, err)
	return n
}

// TestElectionsDuringStalls keeps a leader from its followers for a moment, again and again, as a busy machine does.
func TestElectionsDuringStalls(t *testing.T) {
	sizetest.Slow(t)
	for _, tc := range []struct {
		stall, electionTimeout time.Duration
		advice                 string // empty if there must be no election
	}{
		{stall: 300 * time.Millisecond},
		{stall: 1500 * time.Millisecond, advice: "--election-timeout 2s"},
		{stall: 1500 * time.Millisecond, electionTimeout: 2 * time.Second},
		{stall: 3 * time.Second, electionTimeout: 5 * time.Second},
	} {
		o := operate.Options{Regions: []string{east}, Nodes: 3, ElectionTimeout: tc.electionTimeout}
		withOptions(t, o, func(t *testing.T, c *bubbletest.Cluster) {
			before := firstRegion(t, c).Term
			for range 8 {
				delay := fault.Rule{Kind: fault.Delay, A: c.Leader(east), B: east, OneWay: true, Latency: tc.stall}
				must(t, c.AddFaults(t.Context(), delay))
				time.Sleep(tc.stall)
				must(t, c.Heal(t.Context(), "", ""))
				time.Sleep(2 * time.Second)
			}
			s := status(t, c.Cluster.Cluster)
			elections := s.Regions[0].Term - before
			advised := slices.ContainsFunc(s.Diagnosis, func(a view.Advice) bool { return strings.Contains(a.Problem, tc.advice) })
			if storm := tc.advice != ""; (elections > 0) != storm || advised != storm {
				t.Errorf("%+v: %d elections, and the advice %v", tc, elections, s.Diagnosis)
			}
			if tc.advice == "" {
				return
			}
			time.Sleep(time.Minute)
			if advice := status(t, c.Cluster.Cluster).Diagnosis; len(advice) > 0 {
				t.Errorf("a minute after the storm, the advice is %v", advice)
			}
		})
	}
}

// TestReadLeaseIgnoresElectionTimeout isolates a leader that Raft keeps in office for much longer than a read lease.
func TestReadLeaseIgnoresElectionTimeout(t *testing.T) {
	sizetest.Slow(t)
	o := operate.Options{Regions: []string{east}, Nodes: 3, ElectionTimeout: layout.MaxElectionTimeout}
	withOptions(t, o, func(t *testing.T, c *bubbletest.Cluster) {
		key, leader := c.KMS(east).Make(false), c.Leader(east)
		must(t, c.AddFaults(t.Context(), fault.Rule{Kind: fault.Partition, A: leader, B: east}))
		time.Sleep(1100 * time.Millisecond)
		if now := firstRegion(t, c).Leader; now != leader {
			t.Fatalf("%q leads, want %s still", now, leader)
		}
		if _, err := c.At(leader).Describe(key); err == nil {
			t.Error("the isolated leader served a read after its lease had expired")
		}
	})
}

func TestElectionTimeoutIsChecked(t *testing.T) {
	for _, timeout := range []time.Duration{-time.Second, 499 * time.Millisecond, 5001 * time.Millisecond} {
		_, err := operate.Prepare(t.TempDir(), operate.Options{ElectionTimeout: timeout}, process.Program{}, t.Logf)
		wantError(t, err, operate.ErrUsage, "is not between 500ms and 5s")
	}
}

// TestSlowLeaderStaysWithoutSuccessor slows down the disks of the leader and of enough followers to prevent an
// election.
func TestSlowLeaderStaysWithoutSuccessor(t *testing.T) {
	sizetest.Slow(t)
	for _, tc := range []struct {
		op        string
		delay     time.Duration
		followers int
	}{
		{"write", 4 * time.Second, 2},
		{"write", 4 * time.Second, 1},
		{"apply", 16 * time.Second, 2},
	} {
		withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
			us := c.KMS(east).Trying(1)
			key, leader := us.Make(false), c.Leader(east)
			before := firstRegion(t, c).Term
			slowDown(c, tc.op, tc.delay, append(followers(leader)[:tc.followers], leader)...)
			us.Make(false)
			time.Sleep(2 * tc.delay)
			must(t, second(us.Describe(key)))
			if elections := firstRegion(t, c).Term - before; elections > 0 {
				t.Errorf("%+v: %d elections", tc, elections)
			}
		})
	}
}

// TestWritersWaitForBusyRegion queues more writes than a Region commits in the time that a request gets to find
// a leader, or a node. All of them must succeed at their first attempt.
func TestWritersWaitForBusyRegion(t *testing.T) {
	sizetest.Slow(t)
	for _, nodes := range []int{1, 3} {
		withOptions(t, operate.Options{Regions: []string{east}, Nodes: nodes}, func(t *testing.T, c *bubbletest.Cluster) {
			us := c.KMS(east).Trying(1)
			key := us.Make(false)
			names := c.Client().Layout.Regions[0].Names()
			slowDown(c, "apply", 6*time.Second, names...) // delays each record by 3 s
			start := time.Now()
			const writers = 300
			concurrently(writers, func(i int) {
				in := &kms.UpdateKeyDescriptionInput{KeyId: &key, Description: new(strconv.Itoa(i))}
				if _, err := us.UpdateKeyDescription(t.Context(), in); err != nil {
					t.Errorf("%d nodes: %v", nodes, err)
				}
			})
			if took := time.Since(start); took < 8*time.Second {
				t.Errorf("%d nodes: the writes took only %v, so they test no timeout", nodes, took)
			}
			if records := metric(t, c, c.Leader(east), "meridian_store_seq"); records > 12 {
				t.Errorf("%d nodes: %d log records", nodes, records)
			}
			// Let the followers catch up. At shutdown, Raft never resolves the barrier of a new leader that is
			// still applying records, and its goroutine would outlive the test.
			slowDown(c, "", 0, names...)
			time.Sleep(6 * time.Second)
		})
	}
}

// TestOverloadIsNamed checks the error for a write that a working leader cannot finish in time.
func TestOverloadIsNamed(t *testing.T) {
	sizetest.Slow(t)
	withCluster(t, []string{east}, func(t *testing.T, c *bubbletest.Cluster) {
		leader := c.Leader(east)
		slowDown(c, "write", 14*time.Second, leader, followers(leader)[0], followers(leader)[1])
		users := []kmstest.User{c.At(leader), c.At(followers(leader)[0])}
		concurrently(len(users), func(i int) {
			_, err := users[i].CreateKey(t.Context(), &kms.CreateKeyInput{})
			if err == nil || !strings.Contains(err.Error(), "Region us-east-1 is overloaded") {
				t.Errorf("client %d: %v", i, err)
			}
		})
		slowDown(c, "", 0, east+"/1", east+"/2", east+"/3")
	})
}

// TestFollowerTellsUnreachableLeaderFromSlowOne sends one write to the port of the follower A.
func TestFollowerTellsUnreachableLeaderFromSlowOne(t *testing.T) {
	sizetest.Slow(t)
	const unreachable = "cannot reach its Region's leader"
	for _, tc := range []struct {
		name           string
		election       time.Duration
		dials          bool   // the follower has never forwarded a request
		before, during string // steps
		wantErr        string
	}{
		{name: "cut", before: "oneway A L", during: "wait 11s; heal", wantErr: unreachable},
		{name: "cut dial", dials: true, before: "oneway A L", during: "wait 11s; heal", wantErr: unreachable},
		{name: "cut with long timeout", election: 5 * time.Second, before: "oneway A L", wantErr: unreachable},
		{name: "outage", before: "oneway A L", during: "wait 7s; heal"},
		{name: "outage of slow link", election: 5 * time.Second, before: "delay A L 2s; oneway A L", during: "wait 12s; heal"},
		{name: "slow dial", election: 5 * time.Second, dials: true, before: "delay A L 2s", wantErr: "No leader"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withFaultyRegion(t, operate.Options{Nodes: 3, ElectionTimeout: tc.election}, func(t *testing.T, f *faultyRegion) {
				if tc.dials {
					must(t, f.Restart(t.Context(), f.names["A"]))
				} else {
					f.At(f.names["A"]).Make(false)
				}
				f.do(tc.before)
				result := make(chan error, 1)
				go func() { result <- second(f.At(f.names["A"]).CreateKey(t.Context(), &kms.CreateKeyInput{})) }()
				f.do(tc.during)

				err := <-result
				if tc.wantErr == "" {
					must(t, err)
				} else {
					wantError(t, err, nil, tc.wantErr)
				}
			})
		})
	}
}

// TestAdvanceClockOverManyKeys rotates more keys than a slow Region can in the time limit of one step.
func TestAdvanceClockOverManyKeys(t *testing.T) {
	withOptions(t, operate.Options{Regions: []string{east}, Nodes: 1}, func(t *testing.T, c *bubbletest.Cluster) {
		const keys = 400
		us := c.KMS(east)
		concurrently(keys, func(int) {
			in := &kms.EnableKeyRotationInput{KeyId: new(us.Make(false)), RotationPeriodInDays: new(int32(90))}
			if _, err := us.EnableKeyRotation(t.Context(), in); err != nil {
				t.Error(err)
			}
		})
		before := firstRegion(t, c).Nodes[0].Seq
		slowDown(c, "write entries", 3*time.Second, east+"/1")
		rotated := map[string]bool{}
		must(t, c.AdvanceClock(t.Context(), 91*24*time.Hour, func(e view.DueEvent) error {
			rotated[e.Key] = true
			return nil
		}))
		if records := firstRegion(t, c).Nodes[0].Seq - before; len(rotated) != keys || records > 20 {
			t.Errorf("%d of %d keys were rotated in %d log records", len(rotated), keys, records)
		}
	})
}

// evacuation is two Regions, and keys whose primaries move from the first to the second.
type evacuation struct {
	t    *testing.T
	c    *bubbletest.Cluster
	keys []string
}

func withEvacuation(t *testing.T, keys int, test func(*evacuation)) {
	withOptions(t, operate.Options{Regions: []string{east, west}, Nodes: 1}, func(t *testing.T, c *bubbletest.Cluster) {
		e := &evacuation{t: t, c: c, keys: make([]string, keys)}
		concurrently(keys, func(i int) {
			e.keys[i] = c.KMS(east).Make(true)
			c.KMS(east).Replicate(e.keys[i], c.KMS(west))
		})
		e.converge()
		test(e)
	})
}

func (e *evacuation) inject(r fault.Rule) {
	r.A, r.B = east, west
	must(e.t, e.c.AddFaults(e.t.Context(), r))
}

// move calls UpdatePrimaryRegion for all keys at once.
func (e *evacuation) move(keys []string) {
	concurrently(len(keys), func(i int) {
		in := &kms.UpdatePrimaryRegionInput{KeyId: &keys[i], PrimaryRegion: new(west)}
		if _, err := e.c.KMS(east).UpdatePrimaryRegion(e.t.Context(), in); err != nil {
			e.t.Error(err)
		}
	})
}

// client returns a client whose waits give up after 30 seconds without progress, and its notes.
func (e *evacuation) client() (*client.Client, *strings.Builder) {
	notes := new(strings.Builder)
	c := e.c.Client()
	c.StallTimeout = 30 * time.Second
	c.Note = func(format string, args ...any) { fmt.Fprintf(notes, format, args...) }
	return c, notes
}

// converge waits for convergence and returns the wait's notes.
func (e *evacuation) converge() string {
	c, notes := e.client()
	must(e.t, second(c.AwaitConverged(e.t.Context())))
	return notes.String()
}

// count returns the number of keys in the first Region that match.
func (e *evacuation) count(match func(*types.KeyMetadata) bool) (n int) {
	for _, key := range e.keys {
		m, err := e.c.KMS(east).Describe(key)
		must(e.t, err)
		if match(m) {
			n++
		}
	}
	return n
}

// unmovedKeys counts the keys that are usable primaries in the first Region.
func (e *evacuation) unmovedKeys() int {
	return e.count(func(m *types.KeyMetadata) bool {
		return m.KeyState == types.KeyStateEnabled && *m.MultiRegionConfiguration.PrimaryKey.Region == east
	})
}

// TestEvacuationOverSlowLink moves more primaries than the link carries within the time limit of one handoff.
func TestEvacuationOverSlowLink(t *testing.T) {
	sizetest.Slow(t)
	withEvacuation(t, 100, func(e *evacuation) {
		must(e.t, e.c.Restart(e.t.Context(), east+"/1")) // a new leader starts with a small send window
		e.converge()
		e.inject(fault.Rule{Kind: fault.Delay, Latency: 5 * time.Second})
		time.Sleep(30 * time.Second) // lets the probes measure the round-trip time
		start := time.Now()
		e.move(e.keys)
		notes := e.converge()
		if n := e.unmovedKeys(); n > 0 || notes != "" {
			e.t.Errorf("%d primaries have not moved; notes: %s", n, notes)
		}
		if took := time.Since(start); took < time.Minute {
			e.t.Errorf("the evacuation took only %v, so it tests no timeout", took)
		}
	})
}

// TestAbortedHandoffsAreReported moves primaries during a partition. The backlog does not drain, so it must not
// prolong the handoffs.
func TestAbortedHandoffsAreReported(t *testing.T) {
	withEvacuation(t, 12, func(e *evacuation) {
		t, ctx := e.t, e.t.Context()
		e.inject(fault.Rule{Kind: fault.Partition})
		e.move(e.keys[1:])
		start := time.Now()
		c, notes := e.client()
		_, err := c.AwaitConverged(ctx)
		wantError(t, err, operate.ErrUnknown, "not converged")
		if took := time.Since(start); took > 32*time.Second {
			t.Errorf("the wait gave up after %v without progress", took)
		}
		time.Sleep(time.Second)
		if n := e.unmovedKeys(); n != len(e.keys) {
			t.Errorf("%d handoffs were not aborted", len(e.keys)-n)
		}
		must(t, e.c.Heal(ctx, "", ""))
		if got, want := e.converge(), "11 handoffs were aborted, so their primaries stay in "+east; !strings.Contains(got, want) {
			t.Errorf("the wait noted %q, want %q", got, want)
		}
		for i, want := range []string{"", "1 handoff was aborted, so its primary stays in " + east + " (" + e.keys[1] + `: "time-out"); repeat UpdatePrimaryRegion`} {
			must(t, second(c.AwaitKeyConverged(ctx, client.KeyName{ID: e.keys[i]})))
			if notes.String() != want {
				t.Errorf("the wait for key %d noted %q, want %q", i, notes, want)
			}
		}
		e.move(e.keys)
		if notes := e.converge(); notes != "" || e.unmovedKeys() > 0 {
			t.Errorf("after the second attempt, %d primaries have not moved; notes: %s", e.unmovedKeys(), notes)
		}
	})
}

// TestReplicasSendEachOtherNothing counts the requests of a Region that has one replica, in an in-memory server.
func TestReplicasSendEachOtherNothing(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const third = "us-west-2"
		regions := []string{east, west, third, "eu-west-2", "eu-west-3"}
		c := bubbletest.Serve(t, bubbletest.Options{}, "--regions", strings.Join(regions, ","))
		key := c.KMS(east).Make(true)
		for _, region := range regions[1:] {
			c.KMS(east).Replicate(key, c.KMS(region))
		}
		wantOneLink := func(when string) {
			t.Helper()
			const sent = "meridian_replication_requests_sent_total"
			must(t, second(c.Client().AwaitConverged(t.Context())))
			before := metric(t, c, third+"/1", sent)
			time.Sleep(time.Minute)
			// One link carries 12 to 24 heartbeats and one or two rounds of anti-entropy. Two carry at least 26.
			if n := metric(t, c, third+"/1", sent) - before; n < 12 || n > 25 {
				t.Errorf("%s: %d requests in an idle minute", when, n)
			}
		}
		wantOneLink("at first")
		c.KMS(east).Promote(key, c.KMS(west))
		time.Sleep(3 * time.Minute)
		wantOneLink("after the primary has moved")
		c.KMS(west).Promote(key, c.KMS(east)) // needs the retired links again
		c.Verify()
	})
}

// TestAdminResponseOutlastsWriteTimeout reads a response from a node for longer than a KMS response may take.
func TestAdminResponseOutlastsWriteTimeout(t *testing.T) {
	withOptions(t, operate.Options{Regions: []string{east}, Nodes: 1}, func(t *testing.T, c *bubbletest.Cluster) {
		leader, err := c.Client().Leader(t.Context(), &c.Client().Layout.Regions[0])
		must(t, err)
		var late sync.WaitGroup
		defer late.Wait()
		late.Go(func() {
			time.Sleep(2 * time.Minute)
			c.KMS(east).Make(false)
		})
		for e, err := range leader.Events(t.Context(), adminapi.EventQuery{Follow: true}) {
			must(t, err)
			if e.Type == "KeyCreated" {
				return
			}
		}
		t.Error("the response ended early")
	})
}
