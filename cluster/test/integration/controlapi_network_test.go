package integration_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

func TestListSplitsARegion(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 5}})
		direct, ctx := controlapi.Direct(c.Cluster.Cluster), t.Context()
		leadership := func() (l controlapi.Leadership) {
			kmstest.OK(t, direct.Do(ctx, http.MethodGet, "/regions/"+east+"/leader", nil, &l))
			return l
		}
		table := func() fault.Table {
			stored, err := fault.Load(c.Dir.FaultsFile())
			kmstest.OK(t, err)
			return stored
		}
		heal := func(a, b string) error {
			return direct.Do(ctx, http.MethodPost, "/heal", controlapi.Heal{Between: []string{a, b}}, nil)
		}
		old, before := leadership(), table()

		const roles = east + "/leader," + east + "/follower"
		added, err := direct.AddFault(ctx, controlapi.NetworkFault{Kind: "partition", A: roles, B: east})
		kmstest.OK(t, err)
		if len(added.Links) != 6 {
			t.Fatalf("the response has the links %+v, want 6", added.Links)
		}
		if added.ID != added.Links[0].ID {
			t.Errorf("the response has the ID %s, want that of its first link, %s", added.ID, added.Links[0].ID)
		}
		if changes := table().Version - before.Version; changes != 1 {
			t.Errorf("the fault table changed %d times, want once", changes)
		}
		time.Sleep(10 * time.Second)
		if leader, majority := leadership().Leader, old.Followers[1:]; !slices.Contains(majority, leader) {
			t.Errorf("the leader is %q, want one of %q", leader, majority)
		}

		if err := heal(roles, east); err == nil || !strings.Contains(err.Error(), "name the nodes") {
			t.Errorf("heal with roles returned %v, want advice to name the nodes", err)
		}
		kmstest.OK(t, heal(east, old.Followers[0]+","+old.Leader))
		if left := table().Rules; len(left) > 0 {
			t.Errorf("heal with the same nodes left %v", left)
		}
	})
}

func TestListIsInjectedWholeOrNotAtAll(t *testing.T) {
	server := kmstest.Start(t, kmstest.Regions(east, west))
	a := api{t, server.URL, http.DefaultClient}
	partition := func(from, to string) string { return fmt.Sprintf(`{"kind": "partition", "a": %q, "b": %q}`, from, to) }
	a.want("POST /faults", partition(east, west+",eu-west-1/2"), 400, "there is no node")
	a.want("POST /faults", partition(east, west+","), 400, "empty member")
	a.want("POST /faults", partition(east+"/leader", west+",us-east-1/1"), 400, "at both ends")
	a.want("POST /faults", partition(east+"/majority", east), 400, "no rest")
	a.want("POST /partitions", `{"regions": ["us-east-1/majority", "eu-west-1"]}`, 400, "POST /faults")
	a.want("DELETE /partitions?regions=us-east-1/majority,eu-west-1", "", 400, "two Regions")
	a.wantFaults()

	if text := a.want("POST /faults", partition(east, west), 201, ""); strings.Contains(text, "links") {
		t.Errorf("the response to a fault without a list is %s, want no links", text)
	}
}

func TestListThatOverfillsTheTableInjectsNothing(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 3}})
		var others []fault.Rule
		for i := range fault.MaxRules - 1 {
			others = append(others, fault.Rule{Kind: fault.Partition, A: east + "/1", B: east + "/1", Owner: fmt.Sprint(i)})
		}
		kmstest.OK(t, c.AddFaults(t.Context(), others...))
		direct := controlapi.Direct(c.Cluster.Cluster)

		_, err := direct.AddFault(t.Context(), controlapi.NetworkFault{Kind: "partition", A: east + "/majority", B: east})
		if err == nil || !strings.Contains(err.Error(), "would have 257 rules") {
			t.Errorf("got %v, want an error about the table's size", err)
		}
		_, err = direct.AddFault(t.Context(), controlapi.NetworkFault{Kind: "partition", A: east + "/2", B: east + "/3"})
		if err != nil {
			t.Errorf("the last free rule was taken: %v", err)
		}
	})
}
