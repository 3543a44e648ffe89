package chaos

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// TestCustomizerReadsAfterEachChange checks the orders of requests that show a property which travels, is lost in a
// move, or outlives its replica.
func TestCustomizerReadsAfterEachChange(t *testing.T) {
	t.Parallel()
	const first, second, third = "us-east-1", "eu-west-1", "ap-southeast-2"
	regions := []string{first, second, third}
	var succeeded []string // "OPERATION REGION"
	synctest.Test(t, func(t *testing.T) {
		server := bubbletest.Serve(t, bubbletest.Options{}, "--regions", strings.Join(regions, ","))
		recorder, err := history.NewRecorder(io.Discard, history.Header{})
		kmstest.OK(t, err)
		factory := newClientFactory(server.File, server.Program.Network, recorder)
		defer factory.http.CloseIdleConnections()

		ctx, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		c := &customizer{name: "customizer", slot: &slot{class: Churn, account: secondAccount}, deletes: true}
		c.client = factory.newClient(c.name, "", 0, newKeyPool(regions))
		c.pollPause = 100 * time.Millisecond
		c.generator.Send = func(_ context.Context, r requestgen.Request) requestgen.Response {
			if r.Operation == "CreateKey" && len(succeeded) > 0 {
				stop()
				return requestgen.Response{}
			}
			response := c.send(t.Context(), r)
			if response.OK {
				operation := strings.Replace(r.Operation, "UpdateAlias", "CreateAlias", 1) // setAlias sends either
				succeeded = append(succeeded, operation+" "+r.Region)
			}
			return response
		}
		time.AfterFunc(5*time.Second, func() {
			err := server.AdvanceClock(t.Context(), extraAdvance, func(view.DueEvent) error { return nil })
			if err != nil {
				t.Error(err)
			}
		})
		c.follow(ctx, regions, len(regions)) // an odd number, for a key that moves
	})

	// require checks that a read follows the last of some requests, and precedes the next write of its property there.
	require := func(write, read, region string, before ...string) {
		rest := succeeded
		for _, request := range before {
			i := slices.Index(rest, request)
			if i < 0 {
				t.Errorf("these requests did not succeed in this order: %q", before)
				return
			}
			rest = rest[i+1:]
		}
		if i := slices.Index(rest, write+" "+region); i >= 0 {
			rest = rest[:i]
		}
		if !slices.Contains(rest, read+" "+region) {
			t.Errorf("no %s in %s follows %q", read, region, before)
		}
	}
	const move = "UpdatePrimaryRegion " + first
	for write, read := range map[string]string{
		"CreateGrant":          "ListGrants",
		"CreateAlias":          "ListAliases",
		"TagResource":          "ListResourceTags",
		"PutKeyPolicy":         "GetKeyPolicy",
		"UpdateKeyDescription": "DescribeKey",
	} {
		require(write, read, second, write+" "+first, "ReplicateKey "+first)
		require(write, read, first, write+" "+second)
		require(write, read, third, move, write+" "+second)
		for _, region := range regions {
			require(write, read, region, write+" "+region, move)
		}
		for _, region := range []string{first, third} {
			require(write, read, region, write+" "+region, "ScheduleKeyDeletion "+region, "ReplicateKey "+second)
		}
	}
	require("EnableKey", "DescribeKey", third, "DisableKey "+third, move)
	for _, change := range []string{"RevokeGrant", "UntagResource", "DeleteAlias", "DisableKey"} {
		require("ScheduleKeyDeletion", "ListAliases", first, change+" "+second)
	}
}
