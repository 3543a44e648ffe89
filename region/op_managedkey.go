package region

import (
	"context"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// missingManagedKeys returns the alias/aws/* aliases in a request whose AWS managed keys do not
// exist yet in this node's state.
func (r *Region) missingManagedKeys(op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) (aliases []string) {
	return r.view().MissingManagedKeys(keyengine.Facts{Caller: call.Caller}, op.Name, in)
}

// createManagedKeys creates the AWS managed keys that a request refers to, on first use. It must
// run on the leader.
func (r *Region) createManagedKeys(
	ctx context.Context, op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input,
) error {
	for _, alias := range r.missingManagedKeys(op, call, in) {
		p, err := r.activeProposer()
		if err != nil {
			return err
		}
		id, err := r.newKeyID(call.Caller.Account, nil)
		if err != nil {
			return err
		}
		ref := keyengine.Ref{Account: call.Caller.Account, KeyID: id}
		material, secret, err := r.newMaterial(ctx, ref, keyspec.SymmetricDefault)
		if err != nil {
			return err
		}
		command := keyengine.MakeManagedKey{Account: ref.Account, Alias: alias, KeyID: ref.KeyID, Material: material}
		if err := r.proposeInternal(ctx, p, command, []eventlog.Secret{secret}); err != nil {
			return err
		}
	}
	return nil
}
