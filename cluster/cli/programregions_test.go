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
		// The Regions without --regions, and a list that has another one first.
		for _, served := range [][]string{regionsFrom(first), {"us-east-1", "ap-southeast-2", "eu-west-1", "us-west-2"}} {
			placed, _, err := placeSeeds(seeds, programRegion(first, served), served)
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, key := range placed.Keys {
				got = append(got, key.Region)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("Regions with %q of %v (-want +got):\n%s", first, served, diff)
			}
		}
	}
}

func TestProgramFollowsTheSeededKeysOfARunningCluster(t *testing.T) {
	seeds, err := seed.Parse([]byte("keys: [{keyId: mrk-11111111111111111111111111111111}]"), builtin.Set())
	if err != nil {
		t.Fatal(err)
	}
	o := &programFlags{shared: &chaosFlags{running: true}, seeds: seeds}
	if err := o.chooseRegions("eu-west-1", []string{"us-west-2", "eu-west-1"}); err != nil {
		t.Fatal(err)
	}
	if o.Region != "us-west-2" {
		t.Errorf("the program gets %q, want the cluster's first Region", o.Region)
	}
	if got := o.Seeds.Keys[0].Region; got != "us-west-2" {
		t.Errorf("the key gets %q, want the cluster's first Region", got)
	}
}
