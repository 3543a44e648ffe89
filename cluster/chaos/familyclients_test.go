package chaos

import (
	"context"
	"fmt"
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
)

// TestPlansMakeProgress checks that the clients of each plan get the responses that take several requests in order.
func TestPlansMakeProgress(t *testing.T) {
	t.Parallel()
	goals := map[string]map[string]int{ // how often an operation must get an error code, or succeed
		"mover":   {"UpdatePrimaryRegion ": 5, "UpdatePrimaryRegion AccessDeniedException": 1},
		"deleter": {"ScheduleKeyDeletion ": 2, "CancelKeyDeletion ": 2},
		"rotator": {"RotateKeyOnDemand ": 3, "DeleteImportedKeyMaterial ": 1},
	}
	synctest.Test(t, func(t *testing.T) {
		regions := []string{"us-east-1", "eu-west-1"}
		server := bubbletest.Serve(t, bubbletest.Options{}, "--regions", strings.Join(regions, ","))
		recorder, err := history.NewRecorder(io.Discard, history.Header{})
		kmstest.OK(t, err)
		factory := newClientFactory(server.File, server.Program.Network, recorder)
		defer factory.http.CloseIdleConnections()
		for _, p := range plans {
			missing := goals[p.client]
			c := familyClient{
				client: factory.newClient(p.client, "", 0, newKeyPool(regions)),
				plan:   &p,
				slot:   p.newSlot(0),
				alias:  aliasOf(p.client),
				random: newRand(1, streamFamilyClients),
			}
			c.generator.Send = func(ctx context.Context, r requestgen.Request) requestgen.Response {
				response := c.send(ctx, r)
				missing[fmt.Sprint(r.Operation, " ", response.Code)]--
				maps.DeleteFunc(missing, func(_ string, count int) bool { return count <= 0 })
				return response
			}
			for i := 0; i < 2000 && len(missing) > 0; i++ {
				c.region = regions[c.random.IntN(len(regions))]
				c.makeMove(t.Context())
				time.Sleep(10 * time.Millisecond)
			}
			if len(missing) > 0 {
				t.Errorf("%s: too few of %q", p.client, slices.Sorted(maps.Keys(missing)))
			}
		}
	})
}
