package tfguard_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/tfguard"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	east, west     = "us-east-1", "eu-west-1"
	foreignKey     = "0987dcba-09fe-87dc-65ba-ab0987654321"
	foreignReplica = "mrk-0987dcba09fe87dc65baab0987654321"
	seededKey      = "mrk-1234abcd12ab34cd56ef1234567890ab"
)

func asTerraform(o *kms.Options) {
	o.APIOptions = append(o.APIOptions, middleware.AddUserAgentKeyValue("terraform-provider-aws", "6.46.0"))
}

// The tests of package explore cover a cluster that has a Guard.
func TestTerraformForgetsOnlyMeridiansKeys(t *testing.T) {
	earlier := kmstest.Start(t, kmstest.Regions(east)).In(east)
	seeds := filepath.Join(t.TempDir(), "keys.yaml")
	kmstest.OK(t, os.WriteFile(seeds, []byte("keys: [{keyId: "+seededKey+"}]"), 0o600))
	server := kmstest.Start(t, kmstest.Regions(east, west), kmstest.SeedFile(seeds))
	terraform := server.In(west).With(asTerraform)

	for _, c := range []struct{ name, key, want string }{
		{"foreign key", foreignKey, tfguard.ErrorCode},
		{"foreign replica", foreignReplica, tfguard.ErrorCode},
		{"foreign ARN", "arn:aws:kms:" + west + ":000000000000:key/" + foreignKey, tfguard.ErrorCode},
		{"key of an earlier server", earlier.Make(false), kmsapi.NotFoundException},
		{"replica of an earlier server", earlier.Make(true), kmsapi.NotFoundException},
		{"replica of a seeded key", seededKey, kmsapi.NotFoundException},
		{"alias", "alias/orders", kmsapi.NotFoundException},
	} {
		if _, err := terraform.Describe(c.key); kmstest.Code(err) != c.want {
			t.Errorf("%s: got %v, want %s", c.name, err, c.want)
		}
	}

	_, err := server.In(west).Describe(foreignKey) // by another client
	kmstest.Refused(t, err, kmsapi.NotFoundException)
}

func TestFixedIDsAreNotGuarded(t *testing.T) {
	server := kmstest.Start(t, kmstest.Regions(east), kmstest.Flags("--fixed-ids", "orders"))
	terraform := server.In(east).With(asTerraform)
	if id := terraform.Make(false); arn.HasChecksum(id) {
		t.Errorf("the fixed ID %s has a checksum, and so differs from that of earlier releases", id)
	}
	_, err := terraform.Describe(foreignKey)
	kmstest.Refused(t, err, kmsapi.NotFoundException)
}
