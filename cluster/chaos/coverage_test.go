package chaos

import (
	"cmp"
	"context"
	"io"
	"maps"
	"reflect"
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

// The roles of a key.
const (
	singleRegion = "single-Region key"
	primaryKey   = "primary"
	replicaKey   = "replica"
)

// exemptions lists the operations that the workload need not complete on a key of some role.
var exemptions = []struct {
	role       string
	operations []string
	why        string
}{
	{singleRegion, []string{"ReplicateKey", "UpdatePrimaryRegion"}, "only a multi-Region key accepts them"},
	{
		replicaKey,
		[]string{"ReplicateKey", "UpdatePrimaryRegion", "EnableKeyRotation", "DisableKeyRotation", "RotateKeyOnDemand"},
		"only a primary accepts them",
	},
	{
		singleRegion,
		[]string{
			"Sign", "Verify", "GenerateMac", "VerifyMac", "GetPublicKey", "DeriveSharedSecret", "Encapsulate",
			"Decapsulate", "GetParametersForImport", "ImportKeyMaterial", "DeleteImportedKeyMaterial",
		},
		"the keys of these kinds are all multi-Region, and a single-Region key runs a primary's code, without replicas",
	},
}

// keyFields lists the request fields that name a key.
var keyFields = []string{"KeyId", "TargetKeyId", "DestinationKeyId"}

// A pairing is an operation on a key of one role.
type pairing struct{ operation, role string }

// requiredPairings returns every role for every operation that takes a key, except for the exemptions.
func requiredPairings(t *testing.T) map[pairing]bool {
	required := map[pairing]bool{}
	for op := range kmsapi.Operations() {
		hasField := func(name string) bool { return reflect.ValueOf(op.New()).Elem().FieldByName(name).IsValid() }
		if slices.ContainsFunc(keyFields, hasField) {
			for _, role := range []string{singleRegion, primaryKey, replicaKey} {
				required[pairing{op.Name, role}] = true
			}
		}
	}
	for _, e := range exemptions {
		for _, operation := range e.operations {
			if !required[pairing{operation, e.role}] {
				t.Errorf("%s on a %s is exempt twice, or takes no key", operation, e.role)
			}
			delete(required, pairing{operation, e.role})
		}
	}
	return required
}

// roleIn returns the role of the key that a request names, or "" if it names none or the role is changing.
func (c *client) roleIn(ctx context.Context, r requestgen.Request, name any) string {
	if name == nil {
		return ""
	}
	r.Operation = "DescribeKey"
	r.Input = map[string]any{"KeyId": name}
	read := c.send(ctx, r)
	if !read.OK || read.Text("KeyMetadata.KeyState") == "Updating" {
		return ""
	}
	roles := map[string]string{"": singleRegion, "PRIMARY": primaryKey, "REPLICA": replicaKey}
	return roles[read.Text("KeyMetadata.MultiRegionConfiguration.MultiRegionKeyType")]
}

// observeRoles calls succeeded for each of the client's requests that succeeds on a key.
func (c *client) observeRoles(succeeded func(pairing)) {
	c.generator.Send = func(ctx context.Context, r requestgen.Request) requestgen.Response {
		var name any
		for _, field := range keyFields {
			name = cmp.Or(name, r.Input[field])
		}
		role := c.roleIn(ctx, r, name) // before the request, which may change it
		response := c.send(ctx, r)
		if response.OK && r.Operation == "Decrypt" { // the ciphertext names the key
			role = c.roleIn(ctx, r, response.Text("KeyId"))
		}
		if response.OK && role != "" {
			succeeded(pairing{r.Operation, role})
		}
		return response
	}
}

// TestWorkloadReachesEveryRole guards against an operation that reaches only some kinds of key. No checker would
// notice a defect of the others, and nothing in a run's verdict would show that.
//
// The random clients and those of the plans take turns, so that a key's role cannot change during a request.
func TestWorkloadReachesEveryRole(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	const runs, stepsPerRun, stepsPerMove = 3, 4000, 20
	required := requiredPairings(t)
	missing := maps.Clone(required)
	succeeded := func(p pairing) {
		if !required[p] {
			t.Errorf("%s succeeded on a %s, so remove its exemption", p.operation, p.role)
			required[p] = true
		}
		delete(missing, p)
	}
	for seed := uint64(1); seed <= runs && len(missing) > 0; seed++ {
		synctest.Test(t, func(t *testing.T) {
			shape := Shape{Regions: []string{"us-east-1", "eu-west-1"}}
			server := bubbletest.Serve(t, bubbletest.Options{}, "--regions", strings.Join(shape.Regions, ","))
			recorder, err := history.NewRecorder(io.Discard, history.Header{})
			kmstest.OK(t, err)
			factory := newClientFactory(server.File, server.Program.Network, recorder)
			defer factory.http.CloseIdleConnections()
			c := factory.newClient("c1", "", 0, newKeyPool(shape.Regions))
			c.observeRoles(succeeded)

			random := newRand(seed, streamFamilyClients)
			var planned []familyClient
			for _, p := range plans {
				f := familyClient{client: c, plan: &p, slot: p.newSlot(0), alias: aliasOf(p.client), random: random}
				planned = append(planned, f)
			}
			script := newScript(seed, 1, shape, 0) // an odd client uses all Regions
			for i := 0; i < stepsPerRun && len(missing) > 0; i++ {
				step := script.Next()
				c.step(t.Context(), step)
				if i%stepsPerMove == 0 {
					f := planned[random.IntN(len(planned))]
					f.region = step.Region
					f.makeMove(t.Context())
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
	for p := range missing {
		t.Errorf("%s never succeeded on a %s: add it to the workload, or to the exemptions", p.operation, p.role)
	}
}

// A run on a user's cluster has only the random clients, and leaves its aliases there.
func TestRandomClientsKeepTheirAliasNames(t *testing.T) {
	script := newScript(1, 1, threeRegions(), 0)
	names := map[string]bool{}
	for range 5000 {
		names[script.Next().Alias] = true
	}
	want := []string{"", "alias/chaos-1", "alias/chaos-2", "alias/chaos-3", "alias/chaos-4", "alias/chaos-5"}
	if got := slices.Sorted(maps.Keys(names)); !slices.Equal(got, want) {
		t.Errorf("the steps have the aliases %q, want %q", got, want)
	}
}
