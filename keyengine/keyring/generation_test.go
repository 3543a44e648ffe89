package keyring_test

import (
	"crypto/rand"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyring"
)

func TestDestroyMissing(t *testing.T) {
	const first = keyring.FirstLeaf
	leaves := []uint64{1, 2, first, first + 1, first + 2, first + 3}
	for _, tc := range []struct {
		name   string
		master bool // the old ring still has its master key
		end    uint64
		want   []uint64
	}{
		{"shared prefix", false, first + 2, []uint64{2, first + 1, first + 2, first + 3}},
		{"unrelated", false, 0, leaves},
		{"master key", true, first + 2, []uint64{2, first + 1, first + 2, first + 3}},
		{"master key before FirstLeaf", true, 2, leaves},
	} {
		t.Run(tc.name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			old, err := keyring.New("cluster", "us-east-1", rand.Reader)
			check(err)
			generation, materials := old.Generation(), wrapped{}
			for _, leaf := range leaves {
				materials.add(t, old, leaf)
			}
			if !tc.master {
				check(old.DestroyExcept(leaves, first+4))
			}
			live, err := old.Fork("cluster", first+2, rand.Reader)
			check(err)
			check(live.DestroyExcept([]uint64{2, first + 1}, 2*first))

			check(old.DestroyMissing(live, tc.end))
			if got := materials.decryptable(t, old); !slices.Equal(got, tc.want) {
				t.Errorf("the old ring decrypts leaves %v, want %v", got, tc.want)
			}
			if old.Generation() != generation {
				t.Error("destroying leaves changed the generation")
			}
			if !tc.master && live.Generation() == generation {
				t.Error("Fork kept the generation")
			}
		})
	}
}
