package keyengine_test

import (
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// TestWithID checks that WithID finds a key ID in several accounts and skips unrelated keys.
func TestWithID(t *testing.T) {
	var state rows.Memory
	for _, ref := range []string{"000000000001/a", "000000000001/b", "000000000001/c", "000000000002/a", "000000000002/z", "000000000003/b"} {
		state.Put([]byte("f/"+ref), nil)
	}
	got := keyengine.NewView(&state, keyengine.Place{}).WithID("b")
	if want := []keyengine.Ref{{Account: "000000000001", KeyID: "b"}, {Account: "000000000003", KeyID: "b"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := keyengine.NewView(&state, keyengine.Place{}).WithID("none"); got != nil {
		t.Errorf("unknown key ID: got %v", got)
	}
}
