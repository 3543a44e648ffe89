package node_test

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/storage/archive"
)

func listEvents(t *testing.T, admin *adminapi.Client, q adminapi.EventQuery) (events []adminapi.Event) {
	t.Helper()
	for e, err := range admin.Events(t.Context(), q) {
		ok(t, err)
		events = append(events, e)
	}
	return events
}

// allocations returns the number of allocations during f, in the whole process.
func allocations(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.Mallocs - before.Mallocs
}

// TestKeyHistorySkipsOtherKeys counts allocations, since reading a log record takes several. Virtual time stands still
// during a query, so the node does nothing else.
func TestKeyHistorySkipsOtherKeys(t *testing.T) {
	const otherKeys = 300
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		c.AwaitFeatureLevel()
		id := *create(c, kms.CreateKeyInput{}).KeyId
		create(c, kms.CreateKeyInput{})
		costs := func() map[string]uint64 {
			admin := must(c.Connect(eastNode))(t)
			head := must(admin.Key(t.Context(), id, adminapi.KeyQuery{}))(t).Head
			later := time.Now().Add(time.Hour).UnixMilli()
			cost := map[string]uint64{}
			synctest.Wait()
			cost["events"] = allocations(func() { listEvents(t, admin, adminapi.EventQuery{Key: id, Lives: true}) })
			for name, at := range map[string]adminapi.KeyQuery{"state at a record": {Seq: head}, "state at a time": {AtMillis: later}} {
				cost[name] = allocations(func() { must(admin.Key(t.Context(), id, at))(t) })
			}
			return cost
		}
		small := costs()
		check := func(when string) {
			for query, large := range costs() {
				t.Logf("%s, %s: %d allocations, and %d in a small Region", when, query, large, small[query])
				if large > small[query]+2*otherKeys {
					t.Errorf("%s, %s: %d other keys added %d allocations", when, query, otherKeys, large-small[query])
				}
			}
		}

		for range otherKeys {
			create(c, kms.CreateKeyInput{})
		}
		check("at first")

		c.Stop(eastNode)
		c.Start(eastNode)
		c.Ready()
		costs() // rebuilds the index
		check("after a restart")
	})
}

// TestKeyHistoryIsComplete compares each key's events with those in the whole log, on a node that ran throughout, one
// that restarted and one that fell behind, before and after archiving.
func TestKeyHistoryIsComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		archived := must(archive.Open(t.Context(), t.TempDir(), "us-east-1"))(t)
		c := nodetest.NewWith(t, func(c *node.Config) {
			c.Archive, c.ArchivePace = archived, node.ArchivePace{Bytes: 8 << 10}
			c.Cluster.History = &layout.History{Millis: time.Minute.Milliseconds()}
		}, 3, "us-east-1")
		c.Ready()
		c.AwaitFeatureLevel()
		names := c.File.Regions[0].Names()
		ids := []*string{create(c, kms.CreateKeyInput{}).KeyId, create(c, kms.CreateKeyInput{MultiRegion: new(true)}).KeyId}
		write := func() {
			for range 5 {
				for _, id := range ids {
					create(c, kms.CreateKeyInput{})
					must(c.Client(eastNode).DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: id}))(t)
					must(c.Client(eastNode).EnableKey(t.Context(), &kms.EnableKeyInput{KeyId: id}))(t)
				}
			}
			time.Sleep(time.Second)
		}
		check := func(when string) {
			for _, name := range names {
				admin := must(c.Connect(name))(t)
				all := listEvents(t, admin, adminapi.EventQuery{})
				for _, id := range ids {
					for _, from := range []uint64{1, all[len(all)/2].Seq} {
						var want []adminapi.Event
						for _, e := range all {
							if e.Key == *id && e.Seq >= from {
								want = append(want, e)
							}
						}
						got := listEvents(t, admin, adminapi.EventQuery{Key: *id, From: from})
						if diff := cmp.Diff(want, got); diff != "" {
							t.Errorf("%s, %s from record %d (-want +got):\n%s", when, name, from, diff)
						}
					}
				}
			}
		}

		write()
		check("at first")

		c.Stop(names[1])
		c.Start(names[1])
		c.Ready()
		write()
		check("after a restart")

		c.Stop(names[2])
		write()
		time.Sleep(2 * time.Minute)
		write()
		c.Start(names[2])
		c.Ready()
		write()
		if c.Nodes[eastNode].Status().Archived == 0 {
			t.Fatal("no record was archived")
		}
		check("after archiving")
	})
}
