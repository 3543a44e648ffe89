package operate_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// These tests enumerate faults that last, and check the guarantee of availability in docs/reliability.md. Nothing is
// healed before the check. faultyRegion.step defines the steps of a case.

// A lastingKind is a list of cases with the same expectations.
type lastingKind struct {
	name     string
	nodes    int
	election time.Duration // the election timeout; 0 is the default
	terms    uint64        // limits the new terms; 0 means that the leader stays
	latency  time.Duration // if not 0, limits a write and a read, once the Region has adapted
	cases    []string      // `make test` runs only the first
}

// run calls test for the first case, for a sample of the others in the gate, and for all in `make soak`.
func (k lastingKind) run(t *testing.T, test func(*testing.T, *faultyRegion)) {
	const gateStride = 6
	for i, steps := range k.cases {
		if i%gateStride != 0 && !sizetest.IsLong(t) {
			continue
		}
		t.Run(k.name+"/"+steps, func(t *testing.T) {
			if i > 0 {
				sizetest.Slow(t)
			}
			o := operate.Options{Nodes: k.nodes, ElectionTimeout: k.election}
			withFaultyRegion(t, o, func(t *testing.T, f *faultyRegion) {
				before := f.term()
				f.do(steps)
				test(t, f)
				terms := f.term() - before
				t.Logf("%d new terms", terms)
				if terms > k.terms {
					t.Errorf("got %d new terms, want at most %d", terms, k.terms)
				}
			})
		})
	}
}

// oneWayPartitions returns every set of them among three nodes that satisfies keep, followed by the steps in then.
// The sets with the most cuts come first. keep learns whether two given nodes still connect to each other both ways.
func oneWayPartitions(keep func(connected func(a, b string) bool) bool, then string) (cases []string) {
	links := []string{"A B", "B A", "L A", "L B", "A L", "B L"}
	for set := range 1 << len(links) {
		var steps strings.Builder
		for i, link := range links {
			if set&(1<<i) != 0 {
				fmt.Fprintf(&steps, "oneway %s; ", link)
			}
		}
		partitions := steps.String()
		connected := func(a, b string) bool {
			return !strings.Contains(partitions, a+" "+b) && !strings.Contains(partitions, b+" "+a)
		}
		if keep(connected) {
			cases = append(cases, partitions+then)
		}
	}
	slices.SortStableFunc(cases, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	return cases
}

func anyPair(connected func(a, b string) bool) bool {
	return connected("L", "A") || connected("L", "B") || connected("A", "B")
}

func noPair(connected func(a, b string) bool) bool       { return !anyPair(connected) }
func followerPair(connected func(a, b string) bool) bool { return connected("A", "B") }

// twoUnreachable leaves L and A able to connect to all, while only they can connect to each other.
const twoUnreachable = "oneway B L; oneway C L; oneway D L; oneway B A; oneway C A; oneway D A; "

var healthyMajorities = []lastingKind{
	{name: "cuts", nodes: 3, terms: 6, cases: oneWayPartitions(anyPair, "")},
	{name: "cuts and election", nodes: 3, terms: 12, cases: oneWayPartitions(anyPair, "wait 2s; restart L")},
	{name: "cuts and hidden leader", nodes: 3, terms: 6, cases: slices.Concat(
		[]string{"oneway * L; hide L"},
		oneWayPartitions(followerPair, "hide L"),
	)},
	{name: "leader that serves", nodes: 3, terms: 0, cases: []string{
		"oneway * L",
		"hide L",
		"hide A",
		"hide L; hide A",
		"hide A; hide B",
		"cut A *; hide A",
		"cut L A; hide L",
	}},
	{name: "five nodes", nodes: 5, terms: 12, cases: []string{
		twoUnreachable + "restart L",
		"oneway * L; oneway * A; hide L; hide A",
		"oneway * A; oneway * B; restart L",
		"cut L B; cut L C; cut L D; cut B C; cut B D; cut C D", // a star: only A reaches a majority
		"cut L B; cut L C; cut A C; cut A D; cut B D",          // a ring
		"cut L B; cut L C; cut L D; cut A C; cut A D; cut B D", // a chain
		"cut L C; cut L D; cut A C; cut A D",                   // a bridge
		"cut L B; cut L C; cut L D; cut A B; cut A C; cut A D", // the leader is in the minority
		"kill D; cut L B; cut L C",                             // the leader keeps one follower
		"cut L A; cut L B",
		"oneway * L",
		"oneway * A; wait 2s; kill L",
	}},
	{name: "minority reaches leader", nodes: 5, terms: 6, cases: []string{
		"oneway B L; oneway C L; oneway D L; hide L; hide A",
		"oneway A L; oneway B L; oneway C L; hide L; hide D",
		twoUnreachable + "hide L; hide A",        // A takes over, and is no better
		"oneway * L; oneway A *; hide L; hide A", // A declines
	}},
	{name: "read replica reaches leader", nodes: 3, terms: 6, cases: []string{
		"replica R; oneway A L; oneway B L; hide L; hide R",
	}},
	{name: "lossy unreachable leader", nodes: 3, terms: 20, cases: []string{
		"oneway * L; drop L * 0.3; hide L",
		"oneway * L; drop L * 0.3",
		"oneway * L; drop L * 0.1; hide L",
	}},
	{name: "four nodes", nodes: 4, terms: 6, cases: []string{"oneway B L; oneway C L; hide L"}},
	{name: "seven nodes", nodes: 7, terms: 6, cases: []string{"oneway * L; oneway A *; oneway B *; hide L"}},
	{name: "slow follower", nodes: 3, election: 2 * time.Second, latency: 10 * time.Millisecond, cases: []string{
		"delay A * 400ms",
		"delay A * 50ms",
		"delay A * 100ms",
		"delay A * 900ms",
		"delay A * 3s",
		"delay A L 400ms",
	}},
	// Split votes are common when a round trip takes almost half the election timeout.
	{name: "slow or lossy node", nodes: 3, terms: 20, cases: []string{
		"drop A * 0.5",
		"drop A * 0.1",
		"drop L * 0.1",
		"drop L * 0.5",
		"delay A * 400ms",
		"delay * * 120ms; wait 2s; kill L",
		"delay L * 100ms",
		"delay L * 400ms",
		"delay L * 900ms",
		"disk A 300ms",
		"disk A 3s",
		"disk L 300ms",
		"disk L 3s",
	}},
	{name: "slow links", nodes: 3, election: 2 * time.Second, terms: 20, cases: []string{
		"delay * * 300ms; wait 2s; restart L",
		"delay * * 490ms",
		"delay * * 490ms; wait 2s; restart L",
		"delay * * 490ms; wait 2s; kill L",
		"delay * * 490ms; oneway * L; hide L",
		"delay A * 300ms; wait 2s; restart L",
		"delay A * 300ms; wait 2s; kill L",
		"delay L * 800ms",
		"delay L * 800ms; hide L",
	}},
	{name: "distant leader", nodes: 3, election: 5 * time.Second, terms: 4, cases: []string{
		"delay L * 1500ms",
		"delay L * 2s",
		"delay L * 2400ms",
		"delay L * 1500ms; cut L A",
		"delay L * 1500ms; hide L",
		"delay L * 2s; oneway * L",
		"restart A; restart B; delay L * 2s",
		"delay L * 1s",
		"delay L * 1200ms",
		"delay L * 1s; hide L",
		"delay L * 600ms; hide L",
	}},
	{name: "distant pair", nodes: 5, election: 5 * time.Second, terms: 4, cases: []string{
		"delay L B 1500ms; delay L C 1500ms; delay L D 1500ms; delay A B 1500ms; delay A C 1500ms; delay A D 1500ms",
	}},
	{name: "distant leader that serves", nodes: 3, election: 5 * time.Second, terms: 0, cases: []string{
		"delay L * 520ms; wait 30s",
		"delay L * 450ms; hide L; wait 20s",
		"delay * * 1500ms; wait 25s; heal",
		"delay * * 1800ms; wait 25s; delay * * 400ms",
		"delay * * 1800ms; wait 28s; delay * * 400ms",
		"delay * * 1800ms; wait 31s; delay * * 400ms",
	}},
}

func TestLastingFaultsBesideHealthyMajority(t *testing.T) {
	sizetest.Slow(t)
	for _, k := range healthyMajorities {
		k.run(t, func(t *testing.T, f *faultyRegion) {
			limit := 30 * time.Second
			if k.election > 0 {
				limit = time.Minute
			}
			f.awaitService(limit)
			if k.latency == 0 {
				return
			}
			// The first probes waited for the slow node's last lease.
			if took := slices.Max(f.awaitService(0)); took > k.latency {
				t.Errorf("a write and a read take up to %v, want at most %v", took, k.latency)
			}
		})
	}
}

// No leader may be able to write, but handovers must not become an election storm.
func TestLastingFaultsWithoutHealthyMajority(t *testing.T) {
	sizetest.Slow(t)
	for _, k := range []lastingKind{
		{name: "only voter", nodes: 1, terms: 0, cases: []string{"hide L; wait 10s; heal"}},
		{name: "all distant", nodes: 3, election: 5 * time.Second, terms: 0, cases: []string{
			"delay * * 1500ms",
			"delay L * 1500ms; kill A",
			"delay * * 600ms; hide L",
			"jitter * * 1s; hide L",
		}},
		{name: "two nodes", nodes: 2, terms: 10, cases: []string{
			"oneway L A",
			"oneway A L; restart L",
		}},
		{name: "no possible successor", nodes: 2, terms: 0, cases: []string{"oneway A L; hide L"}},
		{name: "three nodes", nodes: 3, terms: 14, cases: slices.Concat(
			[]string{"oneway A B; kill L"},
			oneWayPartitions(noPair, ""),
			oneWayPartitions(noPair, "wait 2s; restart L"),
		)},
	} {
		k.run(t, func(*testing.T, *faultyRegion) { time.Sleep(time.Minute) })
	}
}
