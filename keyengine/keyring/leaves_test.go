package keyring_test

import (
	"crypto/rand"
	"errors"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyring"
)

func TestSealedLeavesOpenWithAnyRelatedRing(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const legacy, first = 1, keyring.FirstLeaf
	ring, err := keyring.New("cluster", "us-east-1", rand.Reader)
	check(err)
	w := materialByLeaf{}
	all := []uint64{legacy, legacy + 1, first, first + 1, first + 2, first + 1000}
	for _, leaf := range all {
		w.add(t, ring, leaf)
	}
	shredded, err := ring.Fork("restored", first, rand.Reader)
	check(err)
	check(shredded.DestroyExcept(nil, first+5))

	for _, leaves := range [][]uint64{nil, {legacy, first, first + 2}} {
		sealed, err := ring.SealLeaves(rand.Reader, leaves)
		check(err)
		for _, opener := range []*keyring.Ring{ring, shredded} {
			opened, err := opener.OpenLeaves(sealed)
			check(err)
			if got := w.decryptable(t, opened); !slices.Equal(got, leaves) {
				t.Errorf("the opened ring has the leaves %d, want %d", got, leaves)
			}
		}
		unrelated, err := keyring.New("cluster", "us-east-1", rand.Reader)
		check(err)
		if _, err := unrelated.OpenLeaves(sealed); !errors.Is(err, keyring.ErrToken) {
			t.Errorf("an unrelated ring: got %v, want ErrToken", err)
		}
	}
	if got := w.decryptable(t, ring); !slices.Equal(got, all) {
		t.Errorf("the original ring has only the leaves %d left", got)
	}
}
