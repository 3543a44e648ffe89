package region_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region"
)

// leaf returns the key ring leaf that wraps a key's only material on node i.
func (fx *fixture) leaf(i int, keyID string) (leaf uint64, found bool) {
	v := keyengine.NewView(fx.nodes[i].Store, place)
	for ref, id := range v.Materials() {
		if ref.KeyID == keyID {
			leaf, _, found = v.Secret(id)
		}
	}
	return leaf, found
}

// TestDeletedKeysAreShredded deletes a key while one node cannot save its key ring. That node must
// report shredding as incomplete, and must finish it after a restart.
func TestDeletedKeysAreShredded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisks(t)
		fx := newFixtureWith(t, fixtureConfig{
			place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
			ring: func(i int) *keyring.Ring { return d.rings[i] }, save: d.save,
			supportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
		})
		fx.lead(0)
		until(soon(t), func() bool { return fx.nodes[0].Level() >= keyengine.Level12 })
		doomed, cache := fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT"), fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
		gone, _ := fx.leaf(0, doomed)
		lives, _ := fx.leaf(0, cache)
		if gone < keyring.FirstLeaf || lives != gone+1 {
			t.Fatalf("the keys have leaves %d and %d", gone, lives)
		}
		for i := range fx.nodes { // wait for the key ring save triggered by the new feature level
			until(soon(t), func() bool { return fx.nodes[i].ShreddedSeq() >= fx.nodes[0].Store.Seq() })
		}

		d.setBroken(2, true)
		fx.do(0, "ScheduleKeyDeletion", fmt.Sprintf(`{"KeyId":%q,"PendingWindowInDays":7}`, doomed), nil)
		for i := range fx.nodes {
			if !d.load(i).HasLeaf(gone) {
				t.Errorf("node %d shredded a key that is still pending deletion", i+1)
			}
		}
		if err := fx.nodes[0].AdvanceClock(t.Context(), 8*24*time.Hour.Milliseconds()); err != nil {
			t.Fatal(err)
		}
		for i, ring := range d.rings {
			until(soon(t), func() bool { return !ring.HasLeaf(gone) })
			if !ring.HasLeaf(lives) {
				t.Errorf("node %d has destroyed the other key", i+1)
			}
		}
		seq := fx.nodes[0].Store.Seq()
		for i := range 2 {
			until(soon(t), func() bool { return fx.nodes[i].ShreddedSeq() >= seq })
			if d.load(i).HasLeaf(gone) {
				t.Errorf("node %d reports the key as shredded, but its saved ring still holds the leaf", i+1)
			}
		}
		if to := fx.nodes[2].ShreddedSeq(); to >= seq || !d.load(2).HasLeaf(gone) {
			t.Fatalf("test setup: node 3 reports shredding up to record %d of %d despite its broken disk", to, seq)
		}

		fx.nodes[2].Close()
		d.setBroken(2, false)
		d.rings[2] = d.load(2)
		c := fx.nodes[2].Config
		c.Ring = d.rings[2]
		again := region.New(c)
		defer again.Close()
		again.OnApply(nil, nil, 0, true)
		until(soon(t), func() bool { return again.ShreddedSeq() >= seq })
		if r := d.load(2); r.HasLeaf(gone) || !r.HasLeaf(lives) {
			t.Errorf("after a restart the disk of node 3 has the deleted key: %t, the other: %t", r.HasLeaf(gone), r.HasLeaf(lives))
		}
	})
}

// A poll of the nodes covers the deletions before it. If the material is imported and deleted again
// during the poll, its new wrapping key needs another poll. Other materials must not wait for that.
func TestShreddingPollDoesNotCoverLaterDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		polls, finish := make(chan uint64), make(chan struct{})
		fx := newFixtureWith(t, fixtureConfig{
			place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
			supportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
			pendingShredders: func(ctx context.Context, seq uint64) ([]string, error) {
				select {
				case polls <- seq:
					select {
					case <-finish:
					case <-ctx.Done():
					}
				case <-ctx.Done():
				}
				return nil, ctx.Err()
			},
		})
		fx.lead(0)
		until(soon(t), func() bool { return fx.nodes[0].Level() >= keyengine.Level12 })
		importAndDelete := func(imp imported) {
			material := bytes.Repeat([]byte{1}, 32)
			fx.do(0, "ImportKeyMaterial", imp.importRequest("RSAES_OAEP_SHA_256", "RSA_2048", material), nil)
			fx.do(0, "DeleteImportedKeyMaterial", input("KeyId", imp.id), nil)
		}
		finishPoll := func(wantUnconfirmed ...string) {
			t.Helper()
			finish <- struct{}{}
			time.Sleep(time.Second)
			var got []string
			for m := range keyengine.NewView(fx.nodes[0].Store, place).Erased() {
				got = append(got, m.Ref.KeyID)
			}
			if !slices.Equal(got, wantUnconfirmed) {
				t.Fatalf("shredding is unconfirmed for the keys %q, want %q", got, wantUnconfirmed)
			}
		}
		first := fx.external("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
		once := fx.external("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
		twice := fx.external("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")

		importAndDelete(first) // its poll holds the leader, so that the next one covers both other keys
		<-polls
		importAndDelete(once)
		importAndDelete(twice)
		finishPoll(slices.Sorted(slices.Values([]string{once.id, twice.id}))...)

		<-polls
		importAndDelete(twice)
		deleted := fx.nodes[0].Store.Seq()
		finishPoll(twice.id)

		if seq := <-polls; seq < deleted {
			t.Errorf("the leader polls for log record %d, before the deletion in %d", seq, deleted)
		}
		finishPoll()
	})
}

// A ring keeps its master key until its first reconciliation, which may have read the state before the deletion.
// The node must not rely on that reconciliation.
func TestShreddingBeforeFirstReconciliation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisks(t)
		withMaster := d.load(2)
		fx := newFixtureWith(t, fixtureConfig{
			place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
			ring: func(i int) *keyring.Ring { return d.rings[i] }, save: d.save,
			supportedLevel: func(context.Context) (uint32, error) { return keyengine.FeatureLevel, nil },
		})
		fx.lead(0)
		until(soon(t), func() bool { return fx.nodes[0].Level() >= keyengine.Level12 })
		doomed := fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
		leaf, _ := fx.leaf(0, doomed)
		fx.do(0, "ScheduleKeyDeletion", fmt.Sprintf(`{"KeyId":%q,"PendingWindowInDays":7}`, doomed), nil)
		if err := fx.nodes[0].AdvanceClock(t.Context(), 8*24*time.Hour.Milliseconds()); err != nil {
			t.Fatal(err)
		}
		until(soon(t), func() bool { return !d.rings[2].HasLeaf(leaf) })

		fx.nodes[2].Close()
		d.rings[2] = withMaster
		c := fx.nodes[2].Config
		c.Ring = withMaster
		node := region.New(c)
		defer node.Close()
		node.OnApply(nil, []uint64{leaf}, 0, false)
		until(soon(t), func() bool { return node.ShreddedSeq() >= node.Store.Seq() })
		if withMaster.HasLeaf(leaf) {
			t.Error("the node reports the key as shredded, but its ring still holds the leaf")
		}
	})
}
