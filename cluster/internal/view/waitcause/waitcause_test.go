package waitcause

import (
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// regionOf builds a Region with one node per letter: l leader, r ready, u unready, h hung, p paused, s stopped,
// S stopped read replica, x files lost, k sealed, a on an unreachable host.
func regionOf(name, nodes string) view.RegionStatus {
	r := view.RegionStatus{Region: name}
	for i, letter := range nodes {
		n := map[rune]view.NodeStatus{
			'l': {State: view.Running, Role: adminapi.Leader, Ready: true},
			'r': {State: view.Running, Role: adminapi.Follower, Ready: true},
			'u': {State: view.Running, Role: adminapi.Follower},
			'h': {State: view.Running},
			'p': {State: view.Paused},
			's': {State: view.Stopped},
			'S': {State: view.Stopped, ReadReplica: true},
			'x': {State: view.Failed, Lost: true},
			'k': {State: view.Running, Role: view.Sealed, Sealed: "no passphrase"},
			'a': {State: view.Silent},
		}[letter]
		n.Name = layout.NodeName(name, i+1)
		if letter == 'l' {
			r.Leader = n.Name
		}
		r.Nodes = append(r.Nodes, n)
	}
	return r
}

func TestCause(t *testing.T) {
	type change = func(*view.Status)
	inject := func(rule fault.Rule) change { return func(s *view.Status) { s.Faults = append(s.Faults, rule) } }
	partition := func(a, b string) change { return inject(fault.Rule{Kind: fault.Partition, A: a, B: b}) }
	delay := func(a, b string) change {
		return inject(fault.Rule{Kind: fault.Delay, A: a, B: b, Latency: time.Second})
	}
	pauseSync := func(s *view.Status) { s.SyncPaused = []string{"w"} }
	lag := func(s *view.Status) { s.PendingLinks = view.Lags{{From: "e", To: "w", PendingKeys: 1, DelayedKeys: 1}} }
	on := func(goal Goal, places ...string) Wait { return Wait{Goal: goal, Places: places} }

	// nodes describes Region e. Region w is healthy.
	check := func(name string, w Wait, nodes, want string, changes ...change) {
		t.Helper()
		s := view.Status{SupervisorPID: 1, GatewayPID: 2}
		s.Regions = []view.RegionStatus{regionOf("e", nodes), regionOf("w", "lrr")}
		for _, apply := range changes {
			apply(&s)
		}
		got := strings.NewReplacer("`meridian ", "", "`", "", ". Next:", ":").Replace(w.Cause(&s).String())
		if got != want {
			t.Errorf("%s:\n got %q\nwant %q", name, got, want)
		}
	}

	check("healthy", on(AllReady), "lrr", "")
	check("every node is needed", on(AllReady), "lrs", "e/3 is stopped: start e/3")
	check("a majority suffices", on(Leader), "lrs", "")
	check("another Region", on(AllReady, "w"), "sss", "")
	check("a lost Region", Wait{Goal: Delivered, Except: "e"}, "sss", "")
	check("no quorum", on(Joined, "e"), "ussS", "e/2, e/3 are stopped: start e/2 e/3")
	check("half is no quorum", on(Leader), "us", "e/2 is stopped: start e/2", delay("e", "e"))
	check("two fixes", on(Leader, "e/1"), "usp", "e/2 is stopped; e/3 is paused: start e/2 and resume e/3")
	check("paused Region", on(Startup), "ppp", "e is paused: resume e")
	check("election", on(Leader), "uus", "e has no leader: status")
	check("up reports elections itself", on(Startup), "uuu", "")
	check("blocked leader", on(Leader), "lrr", "the leader of e cannot write: status",
		func(s *view.Status) { s.Regions[0].WritesBlocked = true })

	check("the command's own node", on(Joined, "e/3"), "lrs", "")
	check("the command's own Region", on(Started, "e"), "uss", "e has no leader: status")
	check("paused while it starts", on(Started, "e/2"), "lpprr", "e/2 is paused: resume e/2")
	check("former leader", on(Started, "e/leader"), "lup", "e/2 is not ready: status")
	check("hung", on(Response), "hss", "e/1 is not responding: status")

	check("lost files", on(AllReady), "lrx", "e/3 is not running: status")
	check("lost quorum", on(Leader), "sxx", "e is not running: status")
	check("sealed, unreachable", on(Leader), "uka", "e/2 is sealed; e/3 is unreachable: status")
	check("full disk", on(AllReady), "lrs", "e/3 is not running: status", func(s *view.Status) { s.DiskFull = true })
	check("cluster down", on(Leader), "sss", "e is not running: status", func(s *view.Status) { s.SupervisorPID = 0 })

	check("split", on(Leader), "uuu", "partition e <-> e is injected: heal", partition("e", "e"))
	check("split and stopped", on(Leader), "sss",
		"partition e <-> e is injected; e is stopped: heal and start e", partition("e", "e"))
	check("isolated voter", on(Leader), "uus",
		"partition e/1 <-> e is injected; e/3 is stopped: heal and start e/3", partition("e/1", "e"))
	check("isolated follower", on(AllReady), "lurrs",
		"partition e/2 <-> e is injected; e/5 is stopped: heal and start e/5", partition("e/2", "e"))
	check("slow", on(Joined), "lru", "delay e <-> e latency 1s is injected: heal", delay("e", "e"))
	check("replication is not needed", on(AllReady), "lrr", "", partition("e", "w"), pauseSync)

	check("partition", on(LinksConverged), "lrs", "partition e <-> w is injected: heal", partition("e", "w"), lag)
	check("sync pause", on(LinksConverged), "lrr", "replication is paused in w: sync resume",
		pauseSync, delay("e", "w"))
	check("slow link", on(LinksConverged), "lrr", "delay w <-> e latency 1s is injected: heal", delay("w", "e"))
	check("each fault once", on(LinksConverged), "lrr",
		"delay e <-> w latency 1s, partition e <-> w are injected: heal", partition("e", "w"), delay("e", "w"))
	check("idle link", on(KeyConverged), "lrr", "the Regions have not converged: status", partition("e", "w"))
	check("lag profile", on(KeyConverged), "lru", "the lag profile delays replication: status", lag, partition("e/3", "e"))
	check("an advance skips the lag", on(Delivered), "lrr", "", lag)
	check("firewall", on(LinksConverged), "lrr", "e cannot reach w: status",
		func(s *view.Status) { s.Regions[0].DownLinks = []string{"w"} })
}

func TestPartialCause(t *testing.T) {
	const unknown = "the cluster does not report its status in time. Next: `meridian status`"
	check := func(name string, goal Goal, nodes, want string) {
		t.Helper()
		s := view.Status{SupervisorPID: 1, GatewayPID: 2, Regions: []view.RegionStatus{regionOf("e", nodes)}}
		if got := (Wait{Goal: goal}).PartialCause(&s).String(); got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	check("no node had time to respond", Leader, "hhh", unknown)
	check("up reports that itself", Startup, "hhh", "")
	check("paused", AllReady, "hhp", "e/3 is paused. Next: `meridian resume e/3`")
	check("stopped Region", Leader, "sss", "e is stopped. Next: `meridian start e`")
	check("the leader may have halted keys", AllReady, "hhs", unknown)
}

func TestSince(t *testing.T) {
	start := time.Unix(1000, 0)
	before := faultlog.Entry{Fault: faultlog.Node(faultlog.Paused, "e/2", "paused"), Begin: start.Add(-time.Minute)}
	during := faultlog.Entry{Fault: faultlog.Node(faultlog.Paused, "e/3", "paused"), Begin: start.Add(time.Second)}
	ended := during
	ended.End = start.Add(time.Minute)
	action := faultlog.Entry{Fault: faultlog.Action(faultlog.Clock, "", ""), Begin: during.Begin}
	s := view.Status{SupervisorPID: 1, GatewayPID: 2, Regions: []view.RegionStatus{regionOf("e", "lpprr")}}

	const busy, caught = "needs no status", "e/3 is paused. Next: `meridian resume e/3`"
	check := func(name string, w Wait, want string, entries ...faultlog.Entry) {
		t.Helper()
		got := busy
		if w, ok := w.Since(start, faultlog.History{Entries: entries}); ok {
			got = w.Cause(&s).String()
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
	check("slow query", Wait{Goal: Query}, busy, before, ended)
	check("paused during a query", Wait{Goal: Query}, caught, before, during)
	check("paused during a removal", Wait{Goal: Leader}, caught, during)
	check("paused during an advance", Wait{Goal: Delivered}, "", during)

	chaos := Wait{Goal: Delivered, Injects: true}
	check("chaos on a healthy cluster", chaos, busy)
	check("chaos beside a fault", chaos, "", before, action)
	check("chaos after its first fault", chaos, busy, before, ended)
}
