package rebirth_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/regiontest"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

const clusterID, east = "cluster", "us-east-1"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestBeginChecksRing(t *testing.T) {
	const keys = 3
	place := rebirth.Domain(east).Place
	ring := must(keyring.New(clusterID, east, rand.Reader))
	source := regiontest.New(t, regiontest.Config{Dir: t.TempDir(), Place: place, Regions: []string{east}, Ring: ring})
	defer source.Close()
	source.Writes(func(i int) bool { return i < keys })
	view := keyengine.NewView(source.Store, place)
	leaves, next := slices.Sorted(view.Leaves()), view.NextLeaf()
	var backup bytes.Buffer
	snapshot := must(source.Store.Snapshot())
	must(snapshot.WriteTo(&backup))
	snapshot.Release()

	// keeping returns a copy of r that has destroyed all used leaves except the given ones.
	keeping := func(r *keyring.Ring, kept ...uint64) *keyring.Ring {
		c := must(r.Fork(clusterID, next, rand.Reader))
		if err := c.DestroyExcept(kept, next); err != nil {
			t.Fatal(err)
		}
		return c
	}
	other := must(keyring.New(clusterID, east, rand.Reader))
	file := func(r *keyring.Ring, life uint64, formerKeys ...[]byte) *layout.Cluster {
		return &layout.Cluster{ID: clusterID, Regions: []layout.Region{{Name: east, Life: life, SigningKey: r.Public().Signing, FormerKeys: formerKeys}}}
	}
	for _, c := range []struct {
		name      string
		ring      *keyring.Ring
		savedWith *layout.Cluster
		lost      int
		wrong     bool
	}{
		{name: "same ring", ring: ring},
		{name: "one key deleted since", ring: keeping(ring, leaves[1:]...), lost: 1},
		{name: "all keys deleted since", ring: keeping(ring), savedWith: file(ring, 0), lost: keys},
		{name: "all keys deleted after a recovery", ring: keeping(ring), savedWith: file(ring, 2), lost: keys},
		{name: "replaced ring", ring: other, wrong: true},
		{name: "replaced ring that destroyed some leaves", ring: keeping(other, leaves[0]), wrong: true},
		{name: "replaced ring that destroyed all leaves", ring: keeping(other), savedWith: file(other, 2, ring.Public().Signing), wrong: true},
		{name: "ring of another Region", ring: keeping(must(keyring.New(clusterID, "eu-west-1", rand.Reader))), wrong: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			b, err := rebirth.Prepare(bytes.NewReader(backup.Bytes()), filepath.Join(dir, "state"), c.ring, statedb.RewriteOptions{Domain: rebirth.Domain(east)}, c.savedWith)
			if c.wrong {
				if left := must(os.ReadDir(dir)); !errors.Is(err, rebirth.ErrWrongRing) || len(left) > 0 {
					t.Errorf("got error %v and files %v, want ErrWrongRing and no files", err, left)
				}
			} else if err != nil || len(b.Lost) != c.lost || b.Unwrapped != keys-c.lost {
				t.Errorf("got %d lost, %d unwrapped, error %v; want %d of %d lost", len(b.Lost), b.Unwrapped, err, c.lost, keys)
			}
		})
	}
}
