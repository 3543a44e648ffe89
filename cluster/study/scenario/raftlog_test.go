package scenario_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
)

const threeNodes = "title t\nregions us-east-1\nnodes 3\n"

// runOnCluster runs steps on c, and returns the report and the transcript.
func runOnCluster(t *testing.T, c *bubbletest.Cluster, steps string) (scenario.Report, string) {
	t.Helper()
	s, err := scenario.Parse("test", threeNodes+steps)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	report := runAndClose(t, s, live.Running(c.Cluster.Cluster, true), &out)
	return report, out.String()
}

func newCluster(t *testing.T, nodes int, regions ...string) *bubbletest.Cluster {
	return bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: nodes}})
}

func TestLogConditionFailsWithoutEvidence(t *testing.T) {
	const create = "in us-east-1 CreateKey\nwait until us-east-1 has applied CreateKey\n"
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, "us-east-1")
		for _, test := range []struct{ steps, want string }{
			{create + "check us-east-1 has no CreateKey", "us-east-1/1 has applied CreateKey"},
			{create + "check us-east-1/2 has uncommitted CreateKey", "us-east-1/2 has applied CreateKey"},
			{create + "check us-east-1 has applied CreateKey on one node", "us-east-1/3 has applied CreateKey"},
			{"check us-east-1 has applied CreateKey on a majority", "has no CreateKey"}, // those of earlier runs
			{"kill us-east-1/3\ncheck us-east-1 has no DisableKey", "us-east-1/3: "},
		} {
			report, transcript := runOnCluster(t, c, test.steps)
			if report.Verdict != scenario.Failed {
				t.Errorf("verdict = %s, want failed:\n%s", report.Verdict, transcript)
			}
			if !strings.Contains(transcript, test.want) {
				t.Errorf("the transcript lacks %q:\n%s", test.want, transcript)
			}
		}
	})
}

func TestInvalidLogConditions(t *testing.T) {
	for condition, want := range map[string]string{
		"us-east-1 has lost CreateKey":               "usage: PLACE has",
		"us-east-1 has no CreateKey on two nodes":    "usage: PLACE has",
		"us-east-1 has no CreatKey":                  `did you mean "CreateKey"?`,
		"us-east-1/1 has no CreateKey on a majority": "name its Region",
		"eu-west-1 has no CreateKey":                 "unknown Region",
	} {
		_, err := scenario.Parse("test", threeNodes+"check "+condition)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: error = %v, want %q", condition, err, want)
		}
	}
}

func TestRequestToLeader(t *testing.T) {
	const steps = `in us-east-1/leader CreateKey
kill us-east-1/leader
wait until us-east-1/leader answers
kill us-east-1/leader
in us-east-1/leader CreateKey
expect unavailable`
	report, transcript := runText(t, threeNodes+steps)
	if report.Verdict != scenario.Passed {
		t.Errorf("in sim, verdict = %s, want passed:\n%s", report.Verdict, transcript)
	}
	synctest.Test(t, func(t *testing.T) {
		report, transcript := runOnCluster(t, newCluster(t, 3, "us-east-1"), steps)
		if report.Verdict != scenario.Passed {
			t.Errorf("on real nodes, verdict = %s, want passed:\n%s", report.Verdict, transcript)
		}
	})
}

// TestRaftLessonsInARow runs the lessons that check logs as a reader does: on one cluster, whichever node leads.
func TestRaftLessonsInARow(t *testing.T) {
	sizetest.Slow(t)
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			if nodes > 3 {
				sizetest.Slow(t)
			}
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, nodes, "us-east-1", "eu-west-1")
				for _, s := range library(t) {
					if checksLogs(s) {
						var out bytes.Buffer
						checkPassed(t, runAndClose(t, s, live.Running(c.Cluster.Cluster, true), &out), &out)
					}
				}
			})
		})
	}
}

// TestLogConditionsOutlastTheTail appends more entries than a node reports at once, as other clients do during
// one step of a lesson.
func TestLogConditionsOutlastTheTail(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		report, transcript := runOnCluster(t, newCluster(t, 3, "us-east-1"), `in us-east-1 CreateKey
save $k = KeyMetadata.KeyId
in us-east-1 DisableKey KeyId=$k
repeat 40
  in us-east-1 CreateKey
end
check us-east-1 has applied DisableKey
check us-east-1 has no EnableKey`)
		if report.Verdict != scenario.Passed {
			t.Errorf("verdict = %s, want passed:\n%s", report.Verdict, transcript)
		}
	})
}

// fixedLogs is a backend whose nodes report states that real ones pass through too quickly.
type fixedLogs struct {
	world.Backend
	tails []adminapi.RaftTail // of the first nodes; the others do not respond
}

func (fixedLogs) Supports(world.Feature) error { return nil }

func (l fixedLogs) RaftTail(_ context.Context, node string, _ uint64) (adminapi.RaftTail, error) {
	i := slices.Index(l.Nodes("us-east-1"), node)
	switch {
	case i < 0: // the leader, before the first step
		return adminapi.RaftTail{}, nil
	case i >= len(l.tails):
		return adminapi.RaftTail{}, context.DeadlineExceeded
	}
	return l.tails[i], nil
}

func TestLogConditionNeedsProof(t *testing.T) {
	type tails = []adminapi.RaftTail
	create := []adminapi.RaftEntry{{Index: 1, Term: 2, Operations: []string{"CreateKey"}}}
	applied := adminapi.RaftTail{Entries: create, Commit: 1, Applied: 1}
	rejected := adminapi.RaftTail{Entries: slices.Clone(create), Commit: 1, Applied: 1}
	rejected.Entries[0].Rejected = true
	diverged := adminapi.RaftTail{Entries: []adminapi.RaftEntry{{Index: 2, Term: 1}}}

	for _, test := range []struct {
		name, condition string
		tails           tails
		want            scenario.Verdict
	}{
		{"three of four", "applied CreateKey on a majority", tails{applied, applied, applied}, scenario.Passed},
		{"two of four", "applied CreateKey on a majority", tails{applied, applied, {}, {}}, scenario.Failed},
		{"one node", "applied CreateKey on one node", tails{applied, {}, {}, {}}, scenario.Passed},
		{"silent node", "applied CreateKey on one node", tails{applied, {}, {}}, scenario.Failed},
		{"unapplied", "applied CreateKey on one node", tails{{Entries: create, Commit: 1}, {}, {}, {}}, scenario.Failed},
		{"rejected", "applied CreateKey on one node", tails{rejected, {}, {}, {}}, scenario.Failed},
		{"unseen uncommitted entry", "no DisableKey", tails{applied, applied, applied, diverged}, scenario.Failed},
	} {
		s, err := scenario.Parse("test", "title t\nregions us-east-1\nnodes 4\ncheck us-east-1 has "+test.condition)
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		report := scenario.Run(t.Context(), s, fixedLogs{simulated(t, s, 1), test.tails}, &out, scenario.Options{})
		if report.Verdict != test.want {
			t.Errorf("%s: verdict = %s, want %s:\n%s", test.name, report.Verdict, test.want, &out)
		}
	}
}

func TestRaftTailIsBoundedAndHasNoPayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, "us-east-1")
		runOnCluster(t, c, "repeat 40\nin us-east-1 CreateKey MultiRegion=true Description=private\nend")
		tail, err := live.Running(c.Cluster.Cluster, true).RaftTail(t.Context(), "us-east-1/leader", 0)
		if err != nil {
			t.Fatal(err)
		}
		if len(tail.Entries) != 32 {
			t.Fatalf("got %d entries, want 32", len(tail.Entries))
		}
		got := tail.Entries[0]
		want := adminapi.RaftEntry{
			Index: got.Index, Term: got.Term, Kind: "record", Operations: []string{"CreateKey"}, KMSOperation: "CreateKey", Commands: 1,
			Keys: 1, Key: got.Key,
		}
		if !strings.HasPrefix(got.Key, "mrk-") {
			t.Errorf("key = %q, want the ID of a multi-Region key", got.Key)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("entry (-want +got):\n%s", diff)
		}
	})
}
