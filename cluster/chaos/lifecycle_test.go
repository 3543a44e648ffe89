package chaos_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/leak"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// runLifeCycles runs the life-cycle clients and the checker "effects" in two Regions, beside one client of the random
// workload that only reads. meanwhile, if not nil, runs once the load has begun.
func runLifeCycles(
	t *testing.T, o chaos.Options, faults string, meanwhile func(*bubbletest.Cluster),
) (report *chaos.Report, h *history.History) {
	schedule, err := chaos.ParseSchedule(faults)
	kmstest.OK(t, err)
	o.Schedule = append(chaos.Schedule{}, schedule...)
	o.Clients = 1
	o.Operations = []string{"DescribeKey"}
	o.LifeCycles = true
	o.Effects = true
	o.History = filepath.Join(t.TempDir(), "run.jsonl")
	synctest.Test(t, func(t *testing.T) {
		shape := operate.Options{Regions: []string{"us-east-1", "eu-west-1"}, Nodes: 1}
		c := bubbletest.New(t, bubbletest.Options{Options: shape})
		if meanwhile != nil {
			time.AfterFunc(o.For/2, func() { meanwhile(c) })
		}
		report, err = chaos.Run(t.Context(), c.Cluster.Cluster, o)
		kmstest.OK(t, err)
	})

	file, err := os.Open(o.History)
	kmstest.OK(t, err)
	defer file.Close()
	h, err = history.Read(file)
	kmstest.OK(t, err)
	for _, v := range report.Verdicts {
		if !v.OK() && v.Checker != "logs" { // that one needs on-disk state
			t.Error(v)
		}
	}
	return report, h
}

func TestLifeCyclesRunThroughPartition(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	report, h := runLifeCycles(t, chaos.Options{For: 9 * time.Second}, "2s partition us-east-1 eu-west-1 --for 6s", nil)
	partition := report.Faults[0]
	acknowledged := map[string]int{}
	for _, e := range h.Entries {
		isLifeCycle := strings.HasPrefix(e.Client, "creator ") || strings.HasPrefix(e.Client, "promoter ")
		if isLifeCycle && e.Outcome == history.OK && partition.Begin < e.Start && e.End < partition.End {
			acknowledged[e.Operation]++
		}
	}
	for _, operation := range []string{"CreateKey", "ReplicateKey", "Decrypt", "Verify", "UpdatePrimaryRegion"} {
		if acknowledged[operation] < 2 {
			t.Errorf("%d %s requests succeeded during the partition, want several", acknowledged[operation], operation)
		}
	}

	hasSettings := func(e history.Entry) bool {
		return e.Operation == "ReplicateKey" && e.Outcome == history.OK && e.Request.Permissions != nil && e.Request.Tags != nil
	}
	if !slices.ContainsFunc(h.Entries, hasSettings) {
		t.Error("no replica has a policy and tags")
	}

	var page strings.Builder
	kmstest.OK(t, report.WriteHTML(&page))
	if strings.Contains(page.String(), "--clients") {
		t.Error("the report's rerun has --clients, which would leave out the life cycles")
	}
	if v := verdictOf(t, report, "effects"); v.Checked < report.Writes {
		t.Errorf("effects checked %d writes, want all %d", v.Checked, report.Writes)
	}
}

func TestReplicaDecryptsWithMaterialFromBeforeItsCreation(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	_, h := runLifeCycles(t, chaos.Options{For: 3 * time.Second}, "", nil)
	succeeded := slices.DeleteFunc(h.Entries, func(e history.Entry) bool { return e.Outcome != history.OK })
	replicated := map[string]bool{}
	rotation := slices.IndexFunc(succeeded, func(e history.Entry) bool {
		replicated[e.Request.Key] = replicated[e.Request.Key] || e.Operation == "ReplicateKey"
		return e.Operation == "RotateKeyOnDemand" && !replicated[e.Request.Key]
	})
	if rotation < 0 {
		t.Fatal("no key was rotated")
	}

	var operations []string
	for _, e := range succeeded {
		if e.Client != succeeded[rotation].Client || e.Request.Key != succeeded[rotation].Request.Key {
			continue
		}
		operations = append(operations, e.Operation)
		decryptsAtReplica := func(other history.Entry) bool {
			return other.Region != e.Region && other.Request.Blob == e.Response.Blob
		}
		if e.Operation == "Encrypt" && !slices.ContainsFunc(succeeded, decryptsAtReplica) {
			t.Errorf("the replica did not decrypt the result of %v", e)
		}
	}
	want := []string{"Encrypt", "RotateKeyOnDemand", "Encrypt", "RotateKeyOnDemand", "ReplicateKey"}
	if len(operations) < len(want) || !slices.Equal(operations[:len(want)], want) {
		t.Errorf("the key's creator sent %q, want it to begin with %q", operations, want)
	}
}

func TestLifeCyclesObeyPace(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	const pace = 700 * time.Millisecond
	_, h := runLifeCycles(t, chaos.Options{For: 6 * time.Second, Pace: pace}, "", nil)
	for _, client := range []string{"creator us-east-1", "promoter eu-west-1"} {
		requests := slices.DeleteFunc(slices.Clone(h.Entries), func(e history.Entry) bool { return e.Client != client })
		if len(requests) < 3 {
			t.Errorf("%s sent %d requests, want at least 3", client, len(requests))
		}
		for i := 1; i < len(requests); i++ {
			beginsTransition := func(e history.Entry) bool { return e.Request.ToRegion != "" }
			if slices.ContainsFunc(requests[max(i-2, 0):i], beginsTransition) { // a follow-up in either Region
				continue
			}
			if pause := time.Duration(requests[i].Start - requests[i-1].End); pause.Round(time.Millisecond) < pace {
				t.Errorf("%s paused for %v before %s, want at least %v", client, pause, requests[i].Operation, pace)
			}
		}
	}
}

func TestOtherClientsWriteIsSkipped(t *testing.T) {
	t.Parallel()
	createKey := func(c *bubbletest.Cluster) { c.KMS("us-east-1").Make(false) }
	report, _ := runLifeCycles(t, chaos.Options{For: 2 * time.Second, Pace: time.Second}, "", createKey)
	notes := strings.Join(verdictOf(t, report, "effects").Notes, "\n")
	if !strings.HasPrefix(notes, "1 unjudged: another client") {
		t.Errorf("effects has the notes %q, want one write of another client", notes)
	}
}

func TestLifeCyclesGiveReplicasGrantsAndAliases(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	_, h := runLifeCycles(t, chaos.Options{For: 2 * time.Second}, "", nil)
	for _, operation := range []string{"CreateGrant", "CreateAlias"} {
		regions := map[string]bool{}
		for _, e := range entriesOf(h, "customizer 1") {
			if e.Operation == operation && e.Outcome == history.OK {
				regions[e.Region] = true
			}
		}
		if len(regions) != 2 {
			t.Errorf("%s succeeded in %d Regions of a key, want 2", operation, len(regions))
		}
	}
}

func TestLifeCyclesReplicateCanariesThroughPartition(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	replicas := map[string]int{} // by the Region of their primary
	isMissing := func(c *view.KeyCell) bool { return c == nil || c.State != "Enabled" }
	count := func(c *bubbletest.Cluster) {
		held, silent := c.Client().EveryKey(context.Background(), 0)
		for _, key := range view.KeysOf(c.File.Names(), silent, held.States).Rows {
			if key.Account == leak.Account && !slices.ContainsFunc(key.Members, isMissing) {
				replicas[key.Primary]++
			}
		}
	}
	o := chaos.Options{For: 10 * time.Second, Pace: 200 * time.Millisecond}
	report, _ := runLifeCycles(t, o, "0s partition us-east-1 eu-west-1 --for 3s", count)
	if notes := verdictOf(t, report, "effects").Notes; len(notes) > 0 {
		t.Errorf("effects has the notes %q, want none", notes)
	}
	if len(replicas) != 2 {
		t.Errorf("replicas with canary material, by their primary's Region: %v; want both Regions", replicas)
	}
}
