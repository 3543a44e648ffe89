package keyring_test

import (
	"os"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/keyring"
)

func TestRepair(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(keyring.Store) error
		want   bool
	}{
		"intact":           {func(keyring.Store) error { return nil }, false},
		"erased":           {keyring.Store.Erase, false},
		"wrong mode":       {func(s keyring.Store) error { return os.Chmod(s.Keystore, 0o644) }, false},
		"damaged keystore": {func(s keyring.Store) error { return os.Truncate(s.Keystore, 10) }, true},
		"missing root key": {func(s keyring.Store) error { return os.Remove(s.Root) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			ring := newRing(t, "us-east-1", 1)
			store := newStore(t, ring)
			if err := tc.change(store); err != nil {
				t.Fatal(err)
			}

			repaired, err := store.Repair(ring, newReader())
			if repaired != tc.want {
				t.Fatalf("Repair returned %t, %v; want %t", repaired, err, tc.want)
			}
			if !repaired {
				return
			}
			stored, err := store.Open()
			if err != nil {
				t.Fatal(err)
			}
			checkSameRing(t, ring, stored)
		})
	}
}
