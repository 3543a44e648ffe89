package region_test

import (
	"context"
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Whatever a handler forgets, the log never gets a key without its material.
func TestProposerRejectsMaterialWithoutSecret(t *testing.T) {
	c := newCatalog(t, keyKinds[0], 0)
	create := keyengine.MakeManagedKey{
		Account:  ownerAccount,
		Alias:    "alias/aws/s3",
		KeyID:    "1234abcd-12ab-34cd-56ef-1234567890ab",
		Material: keyengine.NewMaterial{ID: family.MaterialID{7}},
	}
	r := c.state.after(background("create", localRegion, func(e *execution) error {
		return e.inbox.Propose(context.Background(), create, nil)
	}))

	if _, rejected := r.err.(*kmsapi.Error); r.err == nil || rejected {
		t.Errorf("the proposal returned %v, want an internal error", r.err)
	}
	if changed := c.state.changedRows(r.state); len(changed) > 0 {
		t.Errorf("the proposal changed the rows %q", changed)
	}
}
