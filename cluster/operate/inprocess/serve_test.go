package inprocess_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	awsmiddleware "github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/internal/gate"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/replication/relay"
)

const (
	east     = "us-east-1"
	west     = "eu-west-1"
	onDemand = "us-west-2"
)

func controlAPI(c *bubbletest.Cluster) *controlapi.Client {
	file := c.Client().Layout
	return &controlapi.Client{URL: "http://" + file.Addr(file.Port), HTTP: c.HTTP}
}

func TestResetOverlapsStartsAndStops(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{})
		api := controlAPI(c)
		routes := []string{"/reset", "/regions/" + east + "/start", "/regions/" + onDemand + "/start", "/regions/" + west + "/stop", "/heal"}
		for round := range len(routes) {
			var requests sync.WaitGroup
			for i, route := range routes {
				requests.Go(func() {
					time.Sleep(time.Duration((i+round)%len(routes)/3) * time.Millisecond)
					if err := api.Do(t.Context(), http.MethodPost, route, nil, nil); err != nil {
						t.Errorf("round %d: %s: %v", round, route, err)
					}
				})
			}
			requests.Wait()
		}
		kmstest.OK(t, api.Do(t.Context(), http.MethodPost, "/heal", nil, nil))
		c.KMS(onDemand).Replicate(c.KMS(onDemand).Make(true), c.KMS(west))
		c.Verify()
	})
}

// A caller that looked up a node before a reset or shutdown must not start it afterwards.
func TestLateStartIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{})
		kmstest.OK(t, c.StartRegions(t.Context(), onDemand))
		kmstest.OK(t, c.Reset(t.Context(), layout.Fixed{}))
		if err := c.StartNode(t.Context(), onDemand+"/1"); !errors.Is(err, operate.ErrUsage) {
			t.Errorf("start of a node that the reset removed: %v", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		kmstest.OK(t, c.Wait(ctx))
		kmstest.OK(t, c.Close())
		if err := c.StartNode(t.Context(), east+"/1"); err == nil {
			t.Error("a node started after Close")
		}
	})
}

// A reset can remove an on-demand Region after the gateway has started it for a request.
func TestRequestToRemovedRegionIsRetryable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 1}}
		o.Gateway.StartRegions = func(context.Context, ...string) error { return nil }
		o.Change = func(c *node.Config) { c.Machine.Colocated = true }
		c := bubbletest.New(t, o)
		_, err := c.KMS(onDemand).Trying(1).ListKeys(t.Context(), nil)
		if !errors.As(err, new(*types.KMSInternalException)) {
			t.Errorf("got %v, want KMSInternalException", err)
		}
	})
}

func TestFixedIDsContinueAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, "--fixed-ids", "orders")
		for _, region := range []string{east, onDemand} {
			user := c.KMS(region).Trying(1)
			want := []string{user.Make(false), user.Make(false)}
			kmstest.OK(t, c.Reset(t.Context(), layout.Fixed{IDs: "orders"}))
			first := user.Make(false)
			kmstest.OK(t, c.Restart(t.Context(), region+"/1"))
			if got := []string{first, user.Make(false)}; !slices.Equal(got, want) {
				t.Errorf("with a restart, %s created the keys %v, want %v", region, got, want)
			}
		}
	})
}

// A write without an invocation ID is no retry, even if it has the body and the request ID of an earlier one.
func TestWritesWithOneFixedIDAreBothExecuted(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		o := bubbletest.Options{Options: operate.Options{Nodes: 3}}
		o.Gateway.Rules = new(rules.Set)
		c := bubbletest.Serve(t, o, "--regions", east, "--fixed-ids", "orders")
		createKey := func(node string) (requestID string) {
			pinned := c.File.Addr(c.File.Port) + "/_meridian/nodes/" + node
			r, err := client.NewSignedRequest(t.Context(), pinned, east, "CreateKey", []byte("{}"), endpoint.DevelopmentKey(""))
			if err != nil {
				t.Error(err)
				return ""
			}
			resp, err := c.HTTP.Do(r)
			if err != nil {
				t.Error(err)
				return ""
			}
			resp.Body.Close()
			return resp.Header.Get("X-Amzn-Requestid")
		}

		for _, node := range c.File.Nodes() { // a follower forwards the writes
			kmstest.OK(t, c.Reset(t.Context(), c.File.Fixed))
			_, err := o.Gateway.Rules.Add(rules.Rule{Effect: rules.Latency, Latency: "10s", Count: 1})
			kmstest.OK(t, err)
			delayed := make(chan string, 1)
			go func() { delayed <- createKey(node) }()
			synctest.Wait()
			kmstest.OK(t, c.Reset(t.Context(), c.File.Fixed))

			first := <-delayed
			if second := createKey(node); second != first {
				t.Fatalf("the writes have the request IDs %s and %s, want one", first, second)
			}
			list, err := c.KMS(east).ListKeys(t.Context(), nil)
			kmstest.OK(t, err)
			if len(list.Keys) != 2 {
				t.Errorf("two writes at %s created %d keys", node, len(list.Keys))
			}
		}
	})
}

func TestRequestHeldByResetHasUniqueFixedID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, "--regions", east, "--fixed-ids", "orders")
		createKey := func() (requestID string) {
			out, err := c.KMS(east).Trying(1).CreateKey(t.Context(), nil)
			if err != nil {
				t.Error(err)
				return ""
			}
			requestID, _ = awsmiddleware.GetRequestIDMetadata(out.ResultMetadata)
			return requestID
		}

		release, err := gate.Lock(c.Dir)
		kmstest.OK(t, err)
		time.Sleep(time.Second) // the gateway polls the lock
		held := make(chan string, 1)
		go func() { held <- createKey() }()
		synctest.Wait()
		kmstest.OK(t, c.Reset(t.Context(), c.File.Fixed))
		release()

		first := <-held
		second := createKey()
		if first == second {
			t.Errorf("two requests after the reset have the ID %s", first)
		}
	})
}

func TestUnusedLinkFollowsItsRegion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, "--regions", east+","+west)
		linkUp := func() bool {
			links, _ := c.Client().Lag(t.Context())
			return slices.ContainsFunc(links, func(l relay.Lag) bool { return l.From == east && l.LinkUp })
		}
		kmstest.OK(t, c.Kill(t.Context(), west+"/1"))
		if linkUp() {
			t.Error("the link to a killed Region is up")
		}
		kmstest.OK(t, c.Start(t.Context(), west+"/1"))
		if !linkUp() {
			t.Error("the link to a restarted Region is down")
		}
	})
}

// The first request for a new Region must not have to wait until the others poll cluster.json.
func TestRegionsLearnOfANewOneAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{})
		kmstest.OK(t, c.StartRegions(t.Context(), onDemand))
		links, _ := c.Client().Lag(t.Context())
		if !slices.ContainsFunc(links, func(l relay.Lag) bool { return l.From == east && l.To == onDemand }) {
			t.Errorf("%s has no link to %s: %+v", east, onDemand, links)
		}
	})
}

func TestOnDemandRegionSurvivesRestart(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		o := bubbletest.Options{DataDir: nodetest.TempDir(t)}
		c := bubbletest.Serve(t, o)
		key := c.KMS(onDemand).Make(false)
		kmstest.OK(t, c.Close())
		c = bubbletest.Serve(t, o)
		_, err := c.KMS(onDemand).Describe(key)
		kmstest.OK(t, err)
		c.Verify()
	})
}

// slowConsole is a console that takes a second to close.
type slowConsole struct {
	http.Handler
	closed bool
}

func (c *slowConsole) Close() error {
	time.Sleep(time.Second)
	c.closed = true
	return nil
}

// A console that writes while Close removes the data directory makes the removal fail.
func TestCloseWaitsForConsole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := new(slowConsole)
		c := bubbletest.Serve(t, bubbletest.Options{Gateway: gateway.Config{Console: console}})
		kmstest.OK(t, c.Close())
		if !console.closed {
			t.Error("Close returned before the console was closed")
		}
	})
}
