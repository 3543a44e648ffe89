package seed_test

import (
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

func TestPlantPolicyWithoutRoot(t *testing.T) {
	base := replicated("AWS_KMS", "Enabled", "Disabled")
	taken := take(t, func(region, operation, key string) object {
		if response := map[string]object{
			"GetKeyPolicy": policyFor(ownerRole, nil), "ListAliases": aliasList("alias/orders", sharedKey),
			"GetKeyRotationStatus": {"KeyRotationEnabled": true},
		}[operation]; response != nil {
			return response
		}
		return base(region, operation, key)
	}, east, west)
	service := serve(t, taken.File, east, west)
	for _, region := range []string{east, west} {
		_, err := service.In(region).As(owner, "test").Describe("alias/orders")
		kmstest.Refused(t, err, "AccessDeniedException") // the alias exists, and the key's own policy is in force
	}
}

// Earlier releases accepted any character in a tag.
func TestPlantLegacyTags(t *testing.T) {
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
		if got, want := strings.Join(values, ", "), "orders"; got != want {
			t.Errorf("%s: tag values %q, want %q", region, got, want)
		}
	}
}
