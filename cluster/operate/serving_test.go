package operate_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/api/awsjson"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// readers returns the nodes that serve a series of reads through the gateway.
func (f *faultyRegion) readers(options ...func(*kms.Options)) []string {
	nodes := map[string]bool{}
	for range 6 {
		out, err := f.KMS(east).DescribeKey(f.t.Context(), &kms.DescribeKeyInput{KeyId: &f.key}, options...)
		must(f.t, err)
		resp := awsmiddleware.GetRawResponse(out.ResultMetadata).(*smithyhttp.Response)
		nodes[resp.Header.Get("X-Meridian-Node")] = true
		time.Sleep(100 * time.Millisecond) // the gateway's sticky interval
	}
	return slices.Sorted(maps.Keys(nodes))
}

func TestGatewayAvoidsSlowFollower(t *testing.T) {
	sizetest.Slow(t)
	level := func(name string) func(*kms.Options) {
		return kms.WithAPIOptions(smithyhttp.AddHeaderValue(awsjson.ConsistencyHeader, name))
	}
	for _, usual := range []string{"", "eventual"} {
		withFaultyRegion(t, operate.Options{Nodes: 3, Consistency: usual}, func(t *testing.T, f *faultyRegion) {
			slow := f.names["A"]
			check := func(reads string, want bool, options ...func(*kms.Options)) {
				if got := slices.Contains(f.readers(options...), slow); got != want {
					t.Errorf("at the level %q, the slow node serves %s: %t, want %t", usual, reads, got, want)
				}
			}
			f.do("delay A * 100ms")
			for range 3 {
				f.KMS(east).Make(false)
			}
			time.Sleep(3 * time.Second)

			start := time.Now()
			for range 3 {
				f.KMS(east).Make(false)
			}
			if took := time.Since(start); took >= 100*time.Millisecond {
				t.Errorf("at the level %q, three writes took %v, want less than the delay", usual, took)
			}
			check("reads", usual == "eventual")
			check("strong reads", false, level("strong"))
			check("eventual reads", true, level("eventual"))
			check("pinned reads", true, func(o *kms.Options) {
				o.BaseEndpoint = new(*o.BaseEndpoint + "/_meridian/nodes/" + slow)
			})

			f.do("heal; wait 2s") // without a write
			check("reads after its recovery", true, level("default"))
		})
	}
}

// The follower still gets heartbeats, so it would wait for its leader until the request's limit.
func TestGatewayLeavesFollowerThatCannotForward(t *testing.T) {
	withFaultyRegion(t, operate.Options{Nodes: 3}, func(t *testing.T, f *faultyRegion) {
		f.do("oneway * L")
		start := time.Now()
		for range 3 {
			must(t, f.probe(t.Context()))
			time.Sleep(100 * time.Millisecond) // the gateway's sticky interval
		}
		if took := time.Since(start); took > 8*time.Second {
			t.Errorf("the requests took %v, want little more than the staleness bound", took)
		}
	})
}

func TestStopDoesNotWaitForSilentPeer(t *testing.T) {
	sizetest.Slow(t)
	// An RPC is in flight at first, and a dial once that has timed out.
	for _, steps := range []string{"cut A *; wait 1s", "cut B *; wait 10s"} {
		o := operate.Options{Nodes: 3, ElectionTimeout: 2 * time.Second}
		withFaultyRegion(t, o, func(t *testing.T, f *faultyRegion) {
			f.do(steps)
			start := time.Now()
			must(t, f.Stop(t.Context(), f.names["L"]))
			if took := time.Since(start); took > time.Second {
				t.Errorf("after %q, the stop took %v, want at most a second", steps, took)
			}
		})
	}
}

// warns reports whether the status has advice about subject that contains text. Such advice must be a mere warning.
func warns(t *testing.T, c *bubbletest.Cluster, subject, text string) bool {
	t.Helper()
	s := status(t, c.Cluster.Cluster)
	for _, a := range s.Diagnosis {
		if a.About != subject || !strings.Contains(a.Problem, text) {
			continue
		}
		if a.BlocksWrites {
			t.Errorf("%q fails doctor, want a warning", a.Problem)
		}
		return strings.Contains(s.Text(), a.Problem)
	}
	return false
}

func TestStatusNamesLeaderThatCannotWrite(t *testing.T) {
	sizetest.Slow(t)
	withFaultyRegion(t, operate.Options{Nodes: 3}, func(t *testing.T, f *faultyRegion) {
		const text = "cannot write"
		f.do("oneway A B; kill L")
		leader := f.Leader(east)
		if warns(t, f.Cluster, leader, text) {
			t.Error("the status warns of a leader that was only just elected")
		}
		time.Sleep(3 * time.Second)
		if !warns(t, f.Cluster, leader, text) {
			t.Error("the status does not name the leader")
		}
		f.do("heal; wait 1s")
		if warns(t, f.Cluster, leader, text) {
			t.Error("the warning outlasts the fault")
		}
	})
}

func TestStatusNamesLinkThatStaysDown(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		firewall := fault.New("firewall", func(addr string) string { return addr }, 1)
		c := bubbletest.New(t, bubbletest.Options{
			Options: operate.Options{Regions: []string{east, west}, Nodes: 1},
			Change: func(config *node.Config) {
				if n := config.Machine.Network; config.Region.Name == east {
					config.Machine.Network = dialingNetwork{n, firewall.Dialer(n.DialContext)}
				}
			},
		})
		check := func(when string, after time.Duration, want bool) {
			time.Sleep(after)
			if got := warns(t, c, east, "link to "+west); got != want {
				t.Errorf("%s, the status warns: %t, want %t", when, got, want)
			}
		}
		ctx := t.Context()
		must(t, c.AddFaults(ctx, fault.Rule{Kind: fault.Partition, A: east, B: west}))
		check("during an injected fault", 30*time.Second, false)
		must(t, c.Heal(ctx, "", ""))
		must(t, c.Stop(ctx, west+"/1"))
		check("while the peer is stopped", 30*time.Second, false)
		must(t, c.Start(ctx, west+"/1"))
		check("just after its start", 0, false)
		time.Sleep(20 * time.Second)

		peer, _ := c.File.Node(west + "/1")
		rules := fault.Table{}.With(fault.Rule{Kind: fault.Partition, A: "firewall", B: peer.NATS}, time.Now())
		must(t, firewall.Set(rules))
		check("soon after the port is blocked", 12*time.Second, false)
		check("while the port stays blocked", 18*time.Second, true)
		must(t, firewall.Set(rules.Without("", "", time.Now())))
		check("after the port is opened", 10*time.Second, false)
	})
}
