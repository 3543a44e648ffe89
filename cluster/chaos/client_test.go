package chaos

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// TestEveryOperationSucceeds guards against a request that the SDK or the server always rejects. The checkers would
// accept that, so a run would pass without having tested the operation.
func TestEveryOperationSucceeds(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	missing := map[string]bool{}
	for op := range kmsapi.Operations() {
		if !strings.Contains(op.Name, "CustomKeyStore") {
			missing[op.Name] = true
		}
	}
	synctest.Test(t, func(t *testing.T) {
		shape := Shape{Regions: []string{"us-east-1", "eu-west-1"}}
		server := bubbletest.Serve(t, bubbletest.Options{}, "--regions", strings.Join(shape.Regions, ","))
		rec, err := history.NewRecorder(io.Discard, history.Header{})
		kmstest.OK(t, err)
		factory := newClientFactory(server.File, server.Program.Network, rec)
		defer factory.http.CloseIdleConnections()
		c := factory.newClient("c1", "", 0, newKeyPool(shape.Regions))
		c.generator.Send = func(ctx context.Context, r requestgen.Request) requestgen.Response {
			response := c.send(ctx, r)
			if response.OK {
				delete(missing, r.Operation)
			}
			if !response.OK && (response.Code == "" || response.Code == kmsapi.ValidationException) {
				t.Errorf("%+v is malformed: %+v", r, response)
			}
			return response
		}
		script := newScript(1, 0, shape, 0)
		for range 10_000 {
			if len(missing) == 0 {
				return
			}
			c.step(t.Context(), script.Next())
			time.Sleep(time.Millisecond)
		}
		t.Errorf("these operations never succeeded: %v", slices.Sorted(maps.Keys(missing)))
	})
}

func TestRoute(t *testing.T) {
	const primary = "a"
	for _, c := range []struct {
		step          Step
		region, other string // empty if the step is skipped
	}{
		{Step{Operation: "Encrypt", Region: "b", Other: "c"}, "b", "c"},
		{Step{Operation: "RotateKeyOnDemand", Region: "b", Other: "c"}, "a", "c"},
		{Step{Operation: "ReplicateKey", Region: "b", Other: "c"}, "a", "c"},
		{Step{Operation: "UpdatePrimaryRegion", Region: "b", Other: "a"}, "a", "b"},
		{Step{Operation: "UpdatePrimaryRegion", Region: "a"}, "", ""},
		{Step{Operation: "ScheduleKeyDeletion", Class: Deletable, Region: "a", Other: "b"}, "a", "b"},
		{Step{Operation: "ScheduleKeyDeletion", Class: Churn, Region: "b", Other: "a"}, "b", "a"},
		{Step{Operation: "ScheduleKeyDeletion", Class: Churn, Region: "a", Other: "b"}, "", ""},
	} {
		got, ok := c.step.route(primary)
		if ok != (c.region != "") || (ok && (got.Region != c.region || got.Other != c.other)) {
			t.Errorf("%+v: got %+v, %v; want Regions %q and %q", c.step, got, ok, c.region, c.other)
		}
	}
}
