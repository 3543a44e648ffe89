package gateway_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// A node that has lost contact with its leader receives requests until a probe shows that it is not ready.
func TestUnreadyResponseIsRetried(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		file := c.File
		gw := gateway.New(gateway.Config{File: &file, Dir: c.Dir, Network: c.Network, Log: nodetest.Log(t)})
		gw.ProbeSeldom()
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- gw.Run(ctx) }()
		defer func() {
			stop()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}()
		time.Sleep(45 * time.Second) // the probes after this one follow at 82 seconds

		leader, follower := c.Leader("us-east-1"), "us-east-1/1"
		if follower == leader {
			follower = "us-east-1/2"
		}
		isolate := func(node string) fault.Rule {
			return fault.Rule{Kind: fault.Partition, A: node, B: "us-east-1"}
		}
		readyNodes := func() []string {
			o, err := gateway.FetchOverview(ctx, &client.Client{Layout: &file, Network: c.Network})
			if err != nil {
				t.Fatal(err)
			}
			return o.Regions[0].Ready
		}
		// A consistency header makes the gateway rotate through the nodes.
		us := kms.New(c.Client(leader).Options(), func(o *kms.Options) {
			o.BaseEndpoint = new("http://" + file.Addr(file.Port))
			o.Retryer = aws.NopRetryer{}
			o.APIOptions = append(o.APIOptions, smithyhttp.SetHeaderValue("X-Meridian-Consistency", "default"))
		})
		c.Faults(isolate(follower))
		time.Sleep(5 * time.Second)
		if ready := readyNodes(); len(ready) != 3 {
			t.Fatalf("a probe came too early for this test: only %v are ready", ready)
		}
		for range 3 {
			out, err := us.ListKeys(ctx, nil)
			if err != nil {
				t.Fatal(err)
			}
			if middleware.GetRawResponse(out.ResultMetadata).(*smithyhttp.Response).Header[region.HeaderUnready] != nil {
				t.Error("the response has a header of the failed attempt")
			}
		}
		if slices.Contains(readyNodes(), follower) {
			t.Error("the gateway still takes the isolated node for ready")
		}

		// If no other node is ready either, the client gets a node's own explanation.
		c.Faults(isolate(follower), isolate(leader))
		time.Sleep(5 * time.Second)
		if _, err := us.ListKeys(ctx, nil); err == nil || !strings.Contains(err.Error(), "cannot reach its Region's leader") {
			t.Errorf("without a quorum: %v", err)
		}
	})
}
