package integration_test

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/region/peer/network"
)

func TestPinnedRequests(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{firstRegion}, Nodes: 3}})
		pinned := func(node string) kmstest.User {
			return kmstest.At(t, c.HTTP, firstRegion, c.File.Addr(c.File.Port)+"/_meridian/nodes/"+node).Trying(1)
		}
		nodes := c.File.Regions[0].Names()
		leader := c.Leader(firstRegion)
		follower := nodes[slices.IndexFunc(nodes, func(name string) bool { return name != leader })]

		var key string
		h := recordBlock(t, c, func() {
			for _, node := range nodes {
				key = pinned(node).Make(false) // the leader verifies a forwarded write's signature again
			}

			kmstest.OK(t, c.AddFaults(t.Context(), fault.Rule{Kind: fault.Partition, A: follower, B: firstRegion}))
			time.Sleep(10 * time.Second) // until it is not ready
			_, err := pinned(follower).Describe(key)
			kmstest.Refused(t, err, kmsapi.KMSInternalException)
		})
		var responded []string
		for _, e := range h.Entries {
			responded = append(responded, e.Node)
		}
		if want := append(nodes, follower); !slices.Equal(responded, want) {
			t.Errorf("the recording has responses from %v, want %v", responded, want)
		}

		kmstest.OK(t, c.Kill(t.Context(), follower))
		_, err := pinned(follower).Describe(key)
		kmstest.Refused(t, err, kmsapi.KMSInternalException)

		_, err = pinned(leader).As("test", "wrong").Describe(key)
		kmstest.Refused(t, err, kmsapi.InvalidSignatureException)

		for _, unknown := range []string{"", firstRegion, firstRegion + "/4", "nowhere/1"} {
			_, err = pinned(unknown).Describe(key)
			kmstest.Refused(t, err, kmsapi.ValidationException)
		}
	})
}

func TestPinnedRequestWaitsForNewConnection(t *testing.T) {
	const node, untilSilent = firstRegion + "/1", 3 * time.Second
	withFailover(t, 1, []string{firstRegion}, func(t *testing.T, f *failover) {
		addr := f.File.Addr(f.File.Port) + "/_meridian/nodes/" + node
		pinned := kmstest.At(t, &http.Client{Transport: network.HTTP(f.Network)}, firstRegion, addr).Trying(1)
		listKeys := func() (took time.Duration, err error) {
			start := time.Now()
			_, err = pinned.ListKeys(t.Context(), nil)
			return time.Since(start), err
		}

		f.stall(stall{until: time.Now().Add(time.Minute), probes: true, dials: true}, node)
		time.Sleep(untilSilent)
		took, err := listKeys()
		kmstest.Refused(t, err, kmsapi.KMSInternalException)
		if took.Round(time.Second) != 6*time.Second {
			t.Errorf("the request to a paused node failed after %v of virtual time, want 6s", took)
		}

		f.stall(stall{until: time.Now().Add(5500 * time.Millisecond), probes: true, dials: true}, node)
		if _, err := listKeys(); err != nil {
			t.Errorf("the node resumed within six seconds, but the request failed: %v", err)
		}

		f.stall(stall{})
		f.Kill(node)
		took, err = listKeys()
		kmstest.Refused(t, err, kmsapi.KMSInternalException)
		if took >= time.Second {
			t.Errorf("the request to a killed node failed after %v of virtual time, want at once", took)
		}
	})
}
