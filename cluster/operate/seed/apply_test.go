package seed_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/policy"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
	"github.com/meridian-kms/meridian/region/layout"
)

func TestApplyPolicyWithoutRoot(t *testing.T) {
	base := replicated("AWS_KMS", "Enabled", "Disabled")
	exported := export(t, func(region, operation, key string) object {
		if response := map[string]object{
			"GetKeyPolicy": policyFor(ownerRole, nil), "ListAliases": aliasList("alias/orders", sharedKey),
			"GetKeyRotationStatus": {"KeyRotationEnabled": true},
		}[operation]; response != nil {
			return response
		}
		return base(region, operation, key)
	}, east, west)
	service := serve(t, exported.File, east, west)
	for _, region := range []string{east, west} {
		_, err := service.In(region).As(owner, "test").Describe("alias/orders")
		kmstest.Refused(t, err, "AccessDeniedException") // the alias exists, and the key's own policy applies
	}
}

// Earlier releases accepted any character in a tag.
func TestApplyLegacyTags(t *testing.T) {
	service := serve(t, []byte(`keys:
  - keyId: `+sharedKey+`
    tags: {department: R&D (Berlin), team: orders}
    replicas: [{region: eu-west-1, tags: {department: R&D (Berlin), team: orders}}]
`), east, west)
	for _, region := range []string{east, west} {
		out, err := service.In(region).ListResourceTags(t.Context(), &kms.ListResourceTagsInput{KeyId: new(sharedKey)})
		kmstest.OK(t, err)
		var values []string
		for _, tag := range out.Tags {
			values = append(values, *tag.TagValue)
		}
		if got, want := strings.Join(values, ", "), "R&D (Berlin), orders"; got != want {
			t.Errorf("%s: tag values %q, want %q", region, got, want)
		}
		_, err = service.In(region).TagResource(t.Context(), &kms.TagResourceInput{KeyId: new(sharedKey), Tags: out.Tags})
		kmstest.Refused(t, err, "TagException")
	}
}

// A grant that the cluster rejects interrupts the first run. The next run must finish the key, and a
// third must accept it although the root may then only list its grants.
func TestApplyResumes(t *testing.T) {
	const file = `keys:
  - keyId: ` + sharedKey + `
    aliases: [alias/orders]
    policy: &policy {Version: 2012-10-17, Statement: [{Effect: Allow, Principal: {AWS: "000000000000"}, Action: "kms:ListGrants", Resource: "*"}]}
    grants:
      - {granteePrincipal: "` + ownerRole + `", operations: [Decrypt]}
      - {granteePrincipal: "` + ownerRole + `", operations: [OPERATION]}
    replicas: [{region: eu-west-1, policy: *policy, aliases: [alias/orders]}]
`
	synctest.Test(t, func(t *testing.T) {
		regions := []string{east, west}
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: 1}})
		apply := func(operation string) (seed.Summary, error) {
			f, err := seed.Parse([]byte(strings.Replace(file, "OPERATION", operation, 1)), builtin.Set())
			kmstest.OK(t, err)
			kmstest.OK(t, f.AssignRegions(regions))
			return f.Apply(t.Context(), c.Client())
		}
		if _, err := apply("Sign"); err == nil {
			t.Fatal("a symmetric key accepted a grant for Sign")
		}
		_, err := c.KMS(east).Encrypt(t.Context(), &kms.EncryptInput{KeyId: new(sharedKey), Plaintext: []byte("order")})
		kmstest.Refused(t, err, "AccessDeniedException")

		for _, want := range []seed.Summary{{Created: 1}, {Skipped: 1}} {
			if got, err := apply("Encrypt"); err != nil || got != want {
				t.Fatalf("got %+v, %v; want %+v", got, err, want)
			}
		}
		_, err = c.KMS(east).Describe(sharedKey)
		kmstest.Refused(t, err, "AccessDeniedException") // the setup policy would allow it
		out, err := c.KMS(east).ListGrants(t.Context(), &kms.ListGrantsInput{KeyId: new(sharedKey)})
		if kmstest.OK(t, err); len(out.Grants) != 2 {
			t.Errorf("the key has %d grants, want 2", len(out.Grants))
		}
	})
}

// A run can be interrupted between scheduling a key's deletion and replacing its setup policy.
func TestApplyResumesPendingDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t, layout.Fixed{})
		if _, err := applyKeys(t, c, "pendingDeletion: true, "+grantOf("Sign")); err == nil {
			t.Fatal("a symmetric key accepted a grant for Sign")
		}
		_, err := c.KMS(east).ScheduleKeyDeletion(t.Context(), &kms.ScheduleKeyDeletionInput{KeyId: new(numberedKey(0))})
		kmstest.OK(t, err)
		for _, want := range []seed.Summary{{Created: 1}, {Skipped: 1}} {
			if got, err := applyKeys(t, c, "pendingDeletion: true, "+grantOf("Decrypt")); err != nil || got != want {
				t.Fatalf("got %+v, %v; want %+v", got, err, want)
			}
		}
		if key, err := c.KMS(east).Describe(numberedKey(0)); err != nil || key.KeyState != "PendingDeletion" {
			t.Errorf("DescribeKey = %+v, %v; want the state PendingDeletion", key, err)
		}
	})
}

// twoRegions starts a cluster in the current synctest bubble.
func twoRegions(t *testing.T, fixed layout.Fixed) *bubbletest.Cluster {
	return bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east, west}, Nodes: 1, Fixed: fixed}})
}

func numberedKey(i int) string { return fmt.Sprintf("mrk-%032d", i) }

// applyKeys seeds one numbered key per entry of fields. Key i is on line i+2.
func applyKeys(t *testing.T, c *bubbletest.Cluster, fields ...string) (seed.Summary, error) {
	t.Helper()
	text := []byte("keys:\n")
	for i, f := range fields {
		text = fmt.Appendf(text, "  - {keyId: %s, %s}\n", numberedKey(i), f)
	}
	f, err := seed.Parse(text, builtin.Set())
	kmstest.OK(t, err)
	kmstest.OK(t, f.AssignRegions([]string{east, west}))
	return f.Apply(t.Context(), c.Client())
}

func grantOf(operation string) string {
	return `grants: [{granteePrincipal: "` + ownerRole + `", operations: [` + operation + `]}]`
}

// fullKeys returns the fields of n keys that have an alias and a grant in both Regions.
func fullKeys(n int) (fields []string) {
	for i := range n {
		fields = append(fields, fmt.Sprintf("aliases: [alias/k%d], %s, replicas: [{region: eu-west-1, aliases: [alias/k%[1]d], %[2]s}]", i, grantOf("Decrypt")))
	}
	return fields
}

// generatedIDs checks the keys of fullKeys(n) and returns their key material and grant IDs.
func generatedIDs(t *testing.T, c *bubbletest.Cluster, n int) (ids []string) {
	t.Helper()
	for i := range n {
		for _, region := range []string{east, west} {
			key, err := c.KMS(region).Describe(fmt.Sprintf("alias/k%d", i))
			kmstest.OK(t, err)
			out, err := c.KMS(region).ListGrants(t.Context(), &kms.ListGrantsInput{KeyId: key.KeyId})
			if kmstest.OK(t, err); *key.KeyId != numberedKey(i) || len(out.Grants) != 1 {
				t.Fatalf("alias/k%d in %s names key %s, which has %d grants", i, region, *key.KeyId, len(out.Grants))
			}
			ids = append(ids, *key.CurrentKeyMaterialId, *out.Grants[0].GrantId)
		}
	}
	return ids
}

func TestApplyManyKeysIsIdempotent(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		const keys = 80 // more than are seeded at a time
		c := twoRegions(t, layout.Fixed{})
		for _, want := range []seed.Summary{{Created: keys}, {Skipped: keys}} {
			if got, err := applyKeys(t, c, fullKeys(keys)...); err != nil || got != want {
				t.Fatalf("got %+v, %v; want %+v", got, err, want)
			}
		}
		generatedIDs(t, c, keys)
	})
}

// Each run must generate the same IDs as seeding the keys one by one.
func TestApplyWithFixedIDs(t *testing.T) {
	sizetest.Slow(t)
	const keys = 12
	idsAfter := func(counts ...int) (ids []string) {
		synctest.Test(t, func(t *testing.T) {
			c := twoRegions(t, layout.Fixed{IDs: "orders"})
			for _, n := range counts {
				_, err := applyKeys(t, c, fullKeys(n)...)
				kmstest.OK(t, err)
			}
			ids = generatedIDs(t, c, keys)
		})
		return ids
	}
	if together, oneByOne := idsAfter(keys), idsAfter(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, keys); !slices.Equal(together, oneByOne) {
		t.Errorf("got IDs %v, want %v", together, oneByOne)
	}
}

// The first key is slow to reach its alias and its invalid grant, because it has a replica.
func TestApplyKeepsFileOrder(t *testing.T) {
	for name, test := range map[string]struct {
		keys []string
		want string
	}{
		"two errors": {[]string{"replicas: [{region: eu-west-1}], " + grantOf("Sign"), grantOf("Sign")}, "line 2: "},
		"alias in the default Region": {
			[]string{"region: eu-west-1, replicas: [{region: us-east-1, aliases: [alias/a]}]", "aliases: [alias/a]"},
			"line 3: key " + numberedKey(1) + ": CreateAlias",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if _, err := applyKeys(t, twoRegions(t, layout.Fixed{}), test.keys...); err == nil || !strings.HasPrefix(err.Error(), test.want) {
					t.Errorf("got %v, want an error that starts with %q", err, test.want)
				}
			})
		})
	}
}

// An interrupted run leaves many keys unfinished, including keys without a policy of their own.
func TestApplyResumesWithDefaultPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := twoRegions(t, layout.Fixed{})
		fields := func(operation string) string {
			return fmt.Sprintf("aliases: [alias/k0], %s, replicas: [{region: eu-west-1, aliases: [alias/k0], %[1]s}]", grantOf(operation))
		}
		if _, err := applyKeys(t, c, fields("Sign")); err == nil {
			t.Fatal("a symmetric key accepted a grant for Sign")
		}
		_, err := applyKeys(t, c, fields("Decrypt"))
		kmstest.OK(t, err)
		generatedIDs(t, c, 1)
		for _, region := range []string{east, west} {
			out, err := c.KMS(region).GetKeyPolicy(t.Context(), &kms.GetKeyPolicyInput{KeyId: new(numberedKey(0))})
			if kmstest.OK(t, err); *out.Policy != policy.Default("aws", seed.DefaultAccount) {
				t.Errorf("the key in %s does not have the default policy: %s", region, *out.Policy)
			}
		}
	})
}
