package survival

import (
	"os"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/userkeys"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

func TestRotateChangesOnlyTheKeysOfThisRun(t *testing.T) {
	const seeded = "mrk-11111111111111111111111111111111"
	f := newFixture(t, os.Args[0], robust)
	k := kms.New(kms.Options{
		Region:       east,
		BaseEndpoint: new("http://" + f.Running.File.Addr(f.Running.File.Port)),
		Credentials:  credentials.NewStaticCredentialsProvider("test", "test", ""),
	})
	rotations := func(key string) int {
		list, err := k.ListKeyRotations(t.Context(), &kms.ListKeyRotationsInput{KeyId: &key})
		if err != nil {
			t.Fatal(err)
		}
		return len(list.Rotations)
	}

	created, err := k.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: new(true)})
	if err != nil {
		t.Fatal(err)
	}
	leftOver := *created.KeyMetadata.KeyId
	if err := userkeys.Record(f.Running.Dir, leftOver); err != nil {
		t.Fatal(err)
	}

	f.Seeds, err = seed.Parse([]byte("keys: [{keyId: "+seeded+", region: "+east+"}]"), builtin.Set())
	if err != nil {
		t.Fatal(err)
	}
	f.Schedule = schedule(t, "0s rotate; 0s latency us-east-1 by 1ms for 500ms")
	f.run(t.Context(), t, Passed)
	if n := rotations(seeded); n != 1 {
		t.Errorf("the seeded key has %d rotations, want 1", n)
	}
	if n := rotations(leftOver); n != 0 {
		t.Errorf("the key of an earlier run has %d rotations, want none", n)
	}

	// The seeded key now exists before the run, and no other key may stand in for it.
	f.run(t.Context(), t, Inconclusive, "omit --running")
}
