package region

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// rotationWait limits how long RotateKeyOnDemand waits for the replicas to acknowledge new key
// material.
const rotationWait = 500 * time.Millisecond

// rotateKeyOnDemand implements RotateKeyOnDemand. It generates the new key material, unless the key's
// material is imported. The rotation completes asynchronously, after a duration that the lag profile
// (the configured delays) sets. Without delays, the response waits briefly for the rotation to end. The
// client's next request then sees the new material, and a second RotateKeyOnDemand starts a rotation of its own.
func (w *writer) rotateKeyOnDemand(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.RotateKeyOnDemandRequest,
) (*kmsapi.RotateKeyOnDemandResponse, error) {
	p, err := w.syncedProposer(ctx)
	if err != nil {
		return nil, err
	}
	command := keyengine.RotateKeyOnDemand{Request: in}
	view := w.view()
	ref, spec, err := view.Resolve(w.facts(call), command.Operation(), *in.KeyId)
	member, found := view.Family(ref)
	if err != nil || !found { // the engine reports the error
		return propose[kmsapi.RotateKeyOnDemandResponse](ctx, w, p, call, command)
	}
	key, lag := &member.Shared, w.Replication.Current().Lag
	// The duration is pseudorandom, seeded by the key's ID and version.
	duration := lag.RotationDuration(ref.KeyID, key.Version.String(), key.Multi, key.External())
	command.Duration = duration.Milliseconds()
	var secrets []eventlog.Secret
	if key.Origin == family.OriginAWS {
		material, secret, err := w.newMaterial(ctx, ref, spec)
		if err != nil {
			return nil, err
		}
		command.Material, secrets = material, []eventlog.Secret{secret}
	}
	// An imported multi-Region key rotates only once every replica has reported that it has the new material.
	// The client may just have imported it into one, so wait briefly for that replica's report.
	if key.External() && key.Multi {
		w.awaitStatus(ctx, call, command)
	}
	out, err := propose[kmsapi.RotateKeyOnDemandResponse](ctx, w, p, call, command, secrets...)
	// Wait only if there are no cross-Region delays, and replication keeps running while this request waits.
	if err == nil && lag.Instant() && w.canAwaitReplicas() {
		w.awaitRotation(ctx, ref)
	}
	return out, err
}

// awaitRotation waits up to rotationWait while a key's on-demand rotation waits only for replicas.
func (w *writer) awaitRotation(ctx context.Context, ref keyengine.Ref) {
	w.awaitState(ctx, rotationWait, func(v *keyengine.View) bool {
		l, found := v.Family(ref)
		return !found || !l.Shared.RotatingOnDemand() || l.Shared.RotateAt != 0
	})
}
