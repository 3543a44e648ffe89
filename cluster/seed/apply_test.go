package seed_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/bubbletest"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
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
		c := bubbletest.New(t, bubbletest.Options{Options: cluster.Options{Regions: regions, Nodes: 1}})
		plant := func(operation string) (seed.Summary, error) {
			f, err := seed.Parse([]byte(strings.Replace(file, "OPERATION", operation, 1)), builtin.Set())
			kmstest.OK(t, err)
			kmstest.OK(t, f.AssignRegions(regions))
			return f.Apply(t.Context(), c.Client())
		}
		if _, err := plant("Sign"); err == nil {
			t.Fatal("a symmetric key accepted a grant for Sign")
		}
		_, err := c.KMS(east).Encrypt(t.Context(), &kms.EncryptInput{KeyId: new(sharedKey), Plaintext: []byte("order")})
		kmstest.Refused(t, err, "AccessDeniedException")

		for _, want := range []seed.Summary{{Made: 1}, {Left: 1}} {
			if got, err := plant("Encrypt"); err != nil || got != want {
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
