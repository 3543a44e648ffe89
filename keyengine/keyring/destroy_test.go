package keyring_test

import (
	"crypto/rand"
	"errors"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/primitivetest"
)

// materialByLeaf maps each leaf to key material wrapped under it.
type materialByLeaf map[uint64][]byte

func (w materialByLeaf) add(t testing.TB, r *keyring.Ring, leaf uint64) {
	t.Helper()
	b, err := r.Wrap(rand.Reader, leaf, binding, primitive.NewMaterial([]byte("material")))
	if err != nil {
		t.Fatal(err)
	}
	w[leaf] = b
}

// decryptable returns the sorted leaves whose material r can unwrap. It fails the test unless the
// other leaves return ErrDestroyed.
func (w materialByLeaf) decryptable(t testing.TB, r *keyring.Ring) (leaves []uint64) {
	t.Helper()
	for leaf, b := range w {
		_, err := r.Unwrap(leaf, binding, b)
		switch {
		case err == nil:
			leaves = append(leaves, leaf)
		case !errors.Is(err, keyring.ErrDestroyed):
			t.Errorf("leaf %d: %v", leaf, err)
		}
		if r.HasLeaf(leaf) != (err == nil) {
			t.Errorf("leaf %d: held is %t, opened %v", leaf, r.HasLeaf(leaf), err)
		}
	}
	slices.Sort(leaves)
	return leaves
}

// reload round-trips a ring through the keystore encoding, as a restart would.
func reload(t testing.TB, root *keyring.Root, r *keyring.Ring) *keyring.Ring {
	t.Helper()
	b, err := r.Encode(root, rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := keyring.Decode(b, root)
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}

// TestDestroy checks that destroying a leaf makes only that leaf's material undecryptable, even
// after a reload.
func TestDestroy(t *testing.T) {
	root := newRoot(t, 1)
	rapid.Check(t, func(rt *rapid.T) {
		ring := newRing(t, "us-east-1", 1)
		if err := ring.DestroyExcept(nil, 0); err != nil {
			t.Fatal(err)
		}
		leaf := rapid.OneOf(rapid.Uint64Range(keyring.FirstLeaf, keyring.FirstLeaf+20), rapid.Uint64Range(keyring.FirstLeaf, keyring.Transit-1))
		all := materialByLeaf{}
		for range rapid.IntRange(1, 12).Draw(rt, "leaves") {
			all.add(t, ring, leaf.Draw(rt, "leaf"))
		}
		left := all.decryptable(t, ring)
		for len(left) > 0 {
			i := rapid.IntRange(0, len(left)-1).Draw(rt, "destroyed")
			ring.Destroy(left[i], left[i])
			left = slices.Delete(left, i, i+1)
			if got := all.decryptable(t, reload(t, root, ring)); !slices.Equal(got, left) {
				t.Fatalf("decrypts leaves %v, want %v", got, left)
			}
		}
	})
}

// TestDestroyExcept checks that only unlisted leaves below next are destroyed, and that repeating
// the call does not mark the ring as changed.
func TestDestroyExcept(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	first := keyring.FirstLeaf
	all := materialByLeaf{}
	for _, leaf := range []uint64{first, first + 1, first + 2, 5 * first, 5*first + 1, 6 * first} {
		all.add(t, ring, leaf)
	}
	for range 2 {
		if err := ring.DestroyExcept([]uint64{5 * first, first + 1}, 5*first+1); err != nil {
			t.Fatal(err)
		}
		if got, want := all.decryptable(t, ring), []uint64{first + 1, 5 * first, 5*first + 1, 6 * first}; !slices.Equal(got, want) {
			t.Errorf("decrypts leaves %v, want %v", got, want)
		}
	}
	changes := ring.Changes()
	ring.Destroy(first, first)
	if err := ring.DestroyExcept([]uint64{5 * first, first + 1}, 5*first+1); err != nil || ring.Changes() != changes {
		t.Errorf("nothing was to be destroyed, and the ring changed: %v", err)
	}
}

// TestMasterKeyMigration checks that Destroy has no effect while the ring has a master key. After
// migration, retained legacy leaves still decrypt and can be destroyed individually.
func TestMasterKeyMigration(t *testing.T) {
	root := newRoot(t, 1)
	ring := reload(t, root, newRing(t, "us-east-1", 1))
	all := materialByLeaf{}
	for _, leaf := range []uint64{0, 1, 7, keyring.FirstLeaf} {
		all.add(t, ring, leaf)
	}
	ring.Destroy(1, 1)
	if got := all.decryptable(t, ring); len(got) != 4 {
		t.Fatalf("before migration, the ring decrypts only %v", got)
	}
	before := ring.Changes()
	if err := ring.DestroyExcept([]uint64{7, 0}, 8); err != nil || ring.Changes() == before {
		t.Fatalf("nothing changed: %v", err)
	}
	if got, want := all.decryptable(t, reload(t, root, ring)), []uint64{0, 7, keyring.FirstLeaf}; !slices.Equal(got, want) {
		t.Errorf("decrypts leaves %v, want %v", got, want)
	}
	ring.Destroy(7, 7)
	if got, want := all.decryptable(t, reload(t, root, ring)), []uint64{0, keyring.FirstLeaf}; !slices.Equal(got, want) {
		t.Errorf("decrypts leaves %v, want %v", got, want)
	}
}

// TestFork resumes from an earlier state with a ring that has since used and destroyed more leaves.
func TestFork(t *testing.T) {
	ring := newRing(t, "us-east-1", 1)
	if err := ring.DestroyExcept(nil, 0); err != nil {
		t.Fatal(err)
	}
	first := keyring.FirstLeaf
	all := materialByLeaf{}
	for leaf := first; leaf < first+4; leaf++ {
		all.add(t, ring, leaf)
	}
	ring.Destroy(first, first)
	ring.Destroy(first+2, first+2)
	next, err := ring.Fork("another", first+2, rand.Reader) // the restored state has two key materials
	if err != nil {
		t.Fatal(err)
	}
	if next.ClusterID() != "another" || ring.ClusterID() != cluster || next.Region() != "us-east-1" {
		t.Errorf("%v of %q, from %q", next, next.ClusterID(), ring.ClusterID())
	}
	if a, b := next.Public(), ring.Public(); string(a.Signing) != string(b.Signing) || a.NKey != b.NKey {
		t.Error("the public keys differ")
	}
	if got, err := next.Unwrap(first+1, binding, all[first+1]); err != nil || got.Len() == 0 {
		t.Errorf("material from before the fork: %v", err)
	}
	if _, err := next.Unwrap(first, binding, all[first]); !errors.Is(err, keyring.ErrDestroyed) {
		t.Errorf("a material that was destroyed: %v", err)
	}
	if _, err := next.Unwrap(first+3, binding, all[first+3]); !errors.Is(err, keyring.ErrUnwrap) {
		t.Errorf("a material of a history that this ring does not know: %v", err)
	}
	for leaf := first + 2; leaf < first+4; leaf++ { // the original ring used both leaves and destroyed one
		all.add(t, next, leaf)
	}
	if _, err := ring.Fork("", first, rand.Reader); err == nil {
		t.Error("accepted an empty cluster ID")
	}
	if _, err := ring.Fork("another", first, strings.NewReader("short")); err == nil {
		t.Error("new keys without randomness")
	}
}

// TestRewrap moves key material from the Transit leaf to a permanent leaf. Only the Ring that
// wrapped the material under Transit can do so.
func TestRewrap(t *testing.T) {
	ring, other := newRing(t, "us-east-1", 1), newRing(t, "us-east-1", 1)
	m := primitive.NewMaterial([]byte("material"))
	b, err := ring.Wrap(rand.Reader, keyring.Transit, binding, m)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := other.Rewrap(rand.Reader, keyring.Transit, 7, binding, b); !errors.Is(err, keyring.ErrUnwrap) {
		t.Errorf("another node decrypted material in transit: %v", err)
	}
	if b, err = ring.Rewrap(rand.Reader, keyring.Transit, 7, binding, b); err != nil {
		t.Fatal(err)
	}
	if got, err := other.Unwrap(7, binding, b); err != nil || !got.Equal(m) {
		t.Errorf("unwrap at the permanent leaf: %v", err)
	}
}

// BenchmarkAfterDeletions uses a ring in which a random half of 200,000 leaves are destroyed.
func BenchmarkAfterDeletions(b *testing.B) {
	ring := newRing(b, "us-east-1", 1)
	if err := ring.DestroyExcept(nil, 0); err != nil {
		b.Fatal(err)
	}
	const leaves = 200_000
	order := mathrand.New(mathrand.NewPCG(1, 1)).Perm(leaves)
	root := newRoot(b, 1)
	for _, i := range order[:leaves/2] {
		leaf := keyring.FirstLeaf + uint64(i)
		ring.Destroy(leaf, leaf)
	}
	encoded, err := ring.Encode(root, primitivetest.Rand(1))
	if err != nil {
		b.Fatal(err)
	}
	b.Run("Destroy", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			leaf := keyring.FirstLeaf + uint64(leaves+2*i)
			ring.Destroy(leaf, leaf)
		}
	})
	b.Run("Encode", func(b *testing.B) {
		defer b.ReportMetric(float64(len(encoded)), "bytes")
		for b.Loop() {
			if _, err := ring.Encode(root, primitivetest.Rand(1)); err != nil {
				b.Fatal(err)
			}
		}
	})
}
