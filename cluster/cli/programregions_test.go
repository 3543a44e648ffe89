package cli

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

func TestSeededKeysFollowTheUsersRegion(t *testing.T) {
	seeds, err := seed.Parse([]byte(`keys:
  - {keyId: mrk-11111111111111111111111111111111}
  - {keyId: mrk-22222222222222222222222222222222, replicas: [{region: eu-west-1}]}
  - {keyId: mrk-33333333333333333333333333333333, region: ap-southeast-2}`), builtin.Set())
	if err != nil {
		t.Fatal(err)
	}
	for first, want := range map[string][]string{
		"":          {"us-east-1", "us-east-1", "ap-southeast-2"},
		"us-west-2": {"us-west-2", "us-west-2", "ap-southeast-2"},
		"eu-west-1": {"eu-west-1", "us-east-1", "ap-southeast-2"},
	} {
		placed, _, err := placeSeeds(seeds, regionsFrom(first))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, key := range placed.Keys {
			got = append(got, key.Region)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("Regions with %q first (-want +got):\n%s", first, diff)
		}
	}
}
