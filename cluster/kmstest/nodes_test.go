package kmstest_test

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

func wantFaults(t *testing.T, service *kmstest.KMS, want ...string) {
	t.Helper()
	api := controlapi.Client{URL: service.URL}
	faults, err := api.Faults(t.Context())
	kmstest.OK(t, err)
	var got []string
	for _, f := range faults {
		got = append(got, string(f.Kind)+" "+f.A)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("active faults (-want +got):\n%s", diff)
	}
}

func TestNodes(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	t.Cleanup(func() {
		if left, _ := os.ReadDir(temp); len(left) > 0 {
			t.Errorf("the cluster left %v behind, want nothing", left)
		}
	})
	cluster := kmstest.Start(t, kmstest.Nodes(3), kmstest.Regions(east))

	t.Run("requests to a node bypass the gateway", func(t *testing.T) {
		service := cluster.For(t)
		_, err := kms.NewFromConfig(service.NodeConfig(east+"/leader")).ListKeys(t.Context(), nil)
		kmstest.OK(t, err)
		if calls := service.Calls(kmstest.CallFilter{}); len(calls) > 0 {
			t.Errorf("the gateway received %v, want nothing", calls)
		}
	})

	t.Run("pinned requests are judged", func(t *testing.T) {
		log := &outputRecorder{TB: t}
		service := cluster.For(log)
		service.CheckConsistency(func() {
			_, err := kms.NewFromConfig(service.PinnedConfig(east+"/2")).CreateKey(t.Context(), nil)
			kmstest.OK(t, err)
		})
		if got := service.Verdicts()[0].Coverage; got.Judged == 0 {
			t.Errorf("got the coverage %+v, want a judged request", got)
		}
		summary := regexp.MustCompile(`(?m)^judged .*\nCreateKey +1 acknowledged(.*\n){4}\z`)
		if got := log.output.String(); !summary.MatchString(got) {
			t.Errorf("logged %q, want the coverage and then the counts of writes", got)
		}
		verdicts := service.Verdicts()
		want := []kmstest.WriteCount{{Operation: "CreateKey", Acknowledged: 1, Judged: 1}}
		if got := verdicts[len(verdicts)-1].Writes; !slices.Equal(got, want) {
			t.Errorf("the last verdict has the writes %+v, want %+v", got, want)
		}
	})

	t.Run("a check ends the faults", func(t *testing.T) {
		service := cluster.For(t)
		service.CheckConsistency(func() {
			service.In(east).Make(false)
			old := service.Leader(east)
			service.Isolate(old)
			if service.Leader(east) == old {
				t.Errorf("Leader returned the isolated %s, want its successor", old)
			}
			followers := service.Followers(east)
			if len(followers) != 1 {
				t.Fatalf("Followers returned %q, want one", followers)
			}
			service.Kill(old)
			service.StartNode(old) // must not wait for a leader that it cannot reach
			service.Pause(followers[0])
			service.Kill(old)
			wantFaults(t, service, "partition "+old, "stopped "+old, "paused "+followers[0])
		})
		wantFaults(t, service)
	})

	t.Run("an isolated follower keeps its role", func(t *testing.T) {
		service := cluster.For(t)
		node := service.Followers(east)[0]
		service.Isolate(east + "/follower")
		service.Pause(east + "/follower")
		wantFaults(t, service, "partition "+node, "paused "+node)
	})

	t.Run("another test's fault remains", func(t *testing.T) {
		service, other := cluster.For(t), cluster.For(t)
		node := service.Followers(east)[0]
		service.Pause(node)
		service.Resume(node)
		other.Kill(node)
		service.Kill(node)
		service.Heal()
		wantFaults(t, service, "stopped "+node)
		service.StartNode(node)
		wantFaults(t, service)
	})
}

func TestEarlierPartitionRemains(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east, west))
	service.Partition(east, west)
	later := service.For(t)
	later.Partition(west, east)
	later.Heal()
	wantFaults(t, service, "partition "+east)
}

func TestTimedPartitionDoesNotBecomePermanent(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east, west))
	api := controlapi.Client{URL: service.URL}
	_, err := api.AddFault(t.Context(), controlapi.NetworkFault{Kind: "partition", A: east, B: west, For: "1h"})
	kmstest.OK(t, err)

	service.Partition(west, east)
	service.Heal()
	faults, err := api.Faults(t.Context())
	kmstest.OK(t, err)
	if len(faults) != 0 {
		t.Errorf("got the faults %v after Heal, want none", faults)
	}
}

func TestNodeFaultsNameTheOption(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions(east))
	for _, inject := range []func(*kmstest.KMS, string){
		(*kmstest.KMS).Kill, (*kmstest.KMS).Pause, (*kmstest.KMS).Resume, (*kmstest.KMS).Isolate,
	} {
		wantFailure(t, "kmstest.Nodes(3)", func(t testing.TB) { inject(service.For(t), east+"/1") })
	}
}

func TestNodesRejectsOptions(t *testing.T) {
	for want, option := range map[string]kmstest.Option{
		"unknown flag: --fixed-ids": kmstest.Flags("--fixed-ids=a"),
		"Nodes and Shared":          kmstest.Shared(),
		"0 is not between 1 and 9":  kmstest.Nodes(0),
	} {
		wantFailure(t, want, func(t testing.TB) { kmstest.Start(t, kmstest.Nodes(3), option) })
	}
}

func TestNodesWithoutInitPrintsTheLine(t *testing.T) {
	kmstest.UndoInit(t)
	wantFailure(t, "kmstest.Init(cli.Run)", func(t testing.TB) { kmstest.Start(t, kmstest.Nodes(3)) })
}

func TestCheckOfNothingFails(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	service := kmstest.Start(t, kmstest.Regions(east))
	const reasonFirst = "the consistency check failed: nothing was judged"
	wantFailure(t, reasonFirst, func(t testing.TB) { service.For(t).CheckConsistency(func() {}) })
	if kept, _ := filepath.Glob(temp + "/meridian-check-*/*"); len(kept) != 2 {
		t.Errorf("the check kept %q, want the recording and the report", kept)
	}
}

func TestFailuresKeepEvidence(t *testing.T) {
	sizetest.Slow(t)
	const node = east + "/1"
	cluster := kmstest.Start(t, kmstest.Nodes(1), kmstest.Regions(east))
	server, err := gateway.FetchOverviewAt(t.Context(), cluster.URL)
	kmstest.OK(t, err)
	crashAndRestart := func() {
		role := process.Node(layout.Dir(server.Dir), node)
		p, _ := role.Find()
		kmstest.OK(t, role.Signal(p, syscall.SIGABRT))
		role.Await(p, time.Minute)
		cluster.StartNode(node)
	}
	for _, tc := range []struct {
		want string
		fail func()
	}{
		{"failed: checker exits found a violation: node us-east-1/1 stopped by itself: SIGABRT", crashAndRestart},
		{"the test's own", func() { panic("the test's own") }}, // the earlier crash does not fail this check
	} {
		temp := t.TempDir()
		t.Setenv("TMPDIR", temp)
		wantFailure(t, tc.want, func(inner testing.TB) {
			cluster.For(inner).CheckConsistency(func() {
				cluster.In(east).Make(false)
				tc.fail()
			})
		})

		for _, name := range []string{"run.jsonl", "run.jsonl.html", "run.jsonl.logs/us-east-1_1.log"} {
			kept, _ := filepath.Glob(temp + "/meridian-check-*/" + name)
			if len(kept) != 1 {
				t.Fatalf("%s: the check kept %q, want one %s", tc.want, kept, name)
			}
			info, err := os.Stat(kept[0])
			kmstest.OK(t, err)
			if info.Mode() != 0o600 {
				t.Errorf("%s has the mode %v, want 0600", name, info.Mode())
			}
		}
	}
}

// outputRecorder keeps what is written to a test's output.
type outputRecorder struct {
	testing.TB
	output strings.Builder
}

func (r *outputRecorder) Output() io.Writer { return &r.output }
