package region

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/relay"
)

// replicateKey implements ReplicateKey. It first asks the replica Region whether it would accept
// the key, waiting up to a second, so that a rejection reaches the client. Without a timely
// response, that Region accepts or rejects the key later, when replication delivers it.
func (w *writer) replicateKey(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.ReplicateKeyRequest,
) (*kmsapi.ReplicateKeyResponse, error) {
	p, err := w.syncedProposer(ctx)
	if err != nil {
		return nil, err
	}
	// The replica Region must authorize the client too, so encode the client's identity for it.
	const alreadyAuthorized = false
	remoteCaller, err := w.remoteCaller(call, alreadyAuthorized)
	if err != nil {
		return nil, err
	}
	command := keyengine.ReplicateKey{Request: in, Caller: remoteCaller}
	settings := replicaInit(call, in) // the new replica's policy, tags and creator
	settings.Caller = remoteCaller
	query := replication.ConsentRequest{Operation: replication.PreReplicate, Init: settings}
	agreed, err := w.precheckRemote(ctx, call, command, *in.KeyId, *in.ReplicaRegion, query)
	if err != nil {
		return nil, err
	}
	// Encode the identity again, now marked as authorized if the replica Region agreed, so that it does not
	// authorize the request a second time when the key arrives.
	command.Caller, err = w.remoteCaller(call, agreed)
	if err != nil {
		return nil, err
	}
	// If the replica Region agreed although this Region still lists a replica there, that replica has just
	// been deleted. Wait for the report of its deletion, without which the engine would reject the command.
	if agreed && w.listsCreatedReplica(call, *in.KeyId, *in.ReplicaRegion) {
		w.awaitStatus(ctx, call, command)
	}
	isRetry := w.isCommitted(call, command)
	out, err := propose[kmsapi.ReplicateKeyResponse](ctx, w, p, call, command)
	if err == nil && (agreed || isRetry) {
		w.awaitDelivery(ctx, call, command, *in.KeyId, *in.ReplicaRegion)
	}
	return out, err
}

// deliveryWait limits how long a committed request waits for its target Region to apply it.
const deliveryWait = time.Second

// awaitDelivery waits up to deliveryWait until Region dst has applied a committed command. Programs for AWS
// address that Region next, and expect its key to be Creating or Updating. The request succeeds either way.
//
// A request does not wait for a Region that failed to respond to its precheck. The retry of a committed request
// has no precheck, and waits, because its response is the only one that the client sees.
func (w *writer) awaitDelivery(ctx context.Context, call *kmsapi.Call, command keyengine.Command, keyID, dst string) {
	sender, ok := w.relay.(*replication.Relay)
	if !ok || !w.canAwaitReplicas() {
		return
	}
	ref, _, err := w.view().Resolve(w.facts(call), command.Operation(), keyID)
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, deliveryWait)
	defer cancel()
	sender.AwaitDelivery(ctx, dst, ref)
}

// listsCreatedReplica reports whether the key record lists a replica in region that has reported its
// creation.
func (w *writer) listsCreatedReplica(call *kmsapi.Call, keyID, region string) bool {
	view := w.view()
	ref, _, err := view.Resolve(w.facts(call), "ReplicateKey", keyID)
	if err != nil {
		return false
	}
	l, found := view.Family(ref)
	return found && slices.ContainsFunc(l.Shared.Members, func(m family.Member) bool {
		return m.Region == region && !m.Gone && m.Init == nil
	})
}

// replicaInit returns the new replica's own initial settings: its policy, tags and creator.
func replicaInit(call *kmsapi.Call, in *kmsapi.ReplicateKeyRequest) family.Init {
	bypass := in.BypassPolicyLockoutSafetyCheck
	init := family.Init{By: call.Caller.ARN, BypassSafety: bypass != nil && *bypass}
	if in.Policy != nil {
		init.Policy = *in.Policy
	}
	for _, t := range in.Tags {
		init.Tags = append(init.Tags, family.Tag{Key: *t.TagKey, Value: *t.TagValue})
	}
	return init
}

// updatePrimaryRegion implements UpdatePrimaryRegion and returns once the move has started. It
// first asks the target Region whether it would accept. If that query times out, the target decides
// later, when replication delivers the change. The primary does not move until then, and a
// rejection cancels the move.
func (w *writer) updatePrimaryRegion(
	ctx context.Context, call *kmsapi.Call, in *kmsapi.UpdatePrimaryRegionRequest,
) error {
	p, err := w.syncedProposer(ctx)
	if err != nil {
		return err
	}
	// The target Region must authorize the client too, so encode the client's identity for it.
	const alreadyAuthorized = false
	remoteCaller, err := w.remoteCaller(call, alreadyAuthorized)
	if err != nil {
		return err
	}
	command := keyengine.UpdatePrimaryRegion{Request: in, Caller: remoteCaller}
	query := replication.ConsentRequest{
		Operation: replication.PreUpdatePrimary,
		Init:      family.Init{By: call.Caller.ARN, Caller: remoteCaller},
	}
	command.Agreed, err = w.precheckRemote(ctx, call, command, *in.KeyId, *in.PrimaryRegion, query)
	if err != nil { // if the key's primary is unreachable, add a hint about `meridian force-promote`
		return w.suggestForcePromote(call, *in.KeyId, err)
	}
	// Encode the identity again, now marked as authorized if the target Region agreed, so that it does not
	// authorize the request a second time when the change arrives.
	command.Caller, err = w.remoteCaller(call, command.Agreed)
	if err != nil {
		return err
	}
	isRetry := w.isCommitted(call, command)
	_, err = propose[struct{}](ctx, w, p, call, command)
	if err == nil && (command.Agreed || isRetry) {
		w.awaitDelivery(ctx, call, command, *in.KeyId, *in.PrimaryRegion)
	}
	return err
}

// suggestForcePromote adds recovery advice to err when UpdatePrimaryRegion was called on a replica
// whose primary Region is unreachable.
func (w *writer) suggestForcePromote(call *kmsapi.Call, keyID string, err error) error {
	rejection, ok := errors.AsType[*kmsapi.Error](err)
	if w.relay == nil || !ok {
		return err
	}
	if rejection.Code != kmsapi.UnsupportedOperationException && rejection.Code != kmsapi.KMSInvalidStateException {
		return err
	}
	view := w.view()
	ref, _, lookupErr := view.Resolve(w.facts(call), "UpdatePrimaryRegion", keyID)
	if lookupErr != nil {
		return err
	}
	l, ok := view.Family(ref)
	promotable := ok && l.Shared.Multi && view.PrecheckPrimary(ref) == nil
	if !promotable || !w.linkIsDown(l.Shared.Primary) {
		return err
	}
	const format = "%s Its primary is in %s, which is unreachable. If that Region is lost, " +
		"`meridian force-promote %s --region %s --accept-data-loss` makes this replica the primary."
	return kmsapi.Errorf(rejection.Code, format, rejection.Message, l.Shared.Primary, ref.KeyID, w.Place.Region)
}

// linkIsDown reports whether the relay, which must not be nil, cannot reach the Region peer.
func (w *writer) linkIsDown(peer string) bool {
	return slices.ContainsFunc(w.relay.Lag(), func(lag relay.Lag) bool { return lag.To == peer && !lag.LinkUp })
}

// precheckRemote asks Region dst whether it would accept command, a ReplicateKey or UpdatePrimaryRegion.
// There are three outcomes:
//   - agreed is true: dst accepts the command.
//   - err is set: this Region or dst rejects the command, and the caller must not propose it.
//   - Neither: dst did not respond in time or did not need to be asked. The caller proposes the command.
//
// The retry of a committed request is never rejected, so that proposing it returns the original response.
func (w *writer) precheckRemote(
	ctx context.Context, call *kmsapi.Call,
	command keyengine.Command, keyID, dst string, query replication.ConsentRequest,
) (agreed bool, err error) {
	if w.relay == nil || w.isCommitted(call, command) { // without a relay, replication is not configured
		return false, nil
	}
	agreed, err = w.checkBothRegions(ctx, call, command, keyID, dst, query)
	if err != nil && w.isCommitted(call, command) { // an earlier attempt committed meanwhile, and may be the cause
		return false, nil
	}
	return agreed, err
}

// checkBothRegions tries command on this Region's state, and then adds the key's properties to query and sends
// it to Region dst. Its results are those of precheckRemote.
//
// If the trial fails, checkBothRegions returns the error itself: if the caller proposed the command anyway, it
// could succeed on newer state without dst having been asked.
func (w *writer) checkBothRegions(
	ctx context.Context, call *kmsapi.Call,
	command keyengine.Command, keyID, dst string, query replication.ConsentRequest,
) (agreed bool, err error) {
	view, facts := w.view(), w.facts(call)
	ref, spec, localErr := view.Resolve(facts, command.Operation(), keyID)
	if localErr == nil {
		_, localErr = keyengine.Decide(view, facts, command) // a trial run
	}
	// A rejection may rest only on the last reported state of dst's replica, such as "not Enabled". That
	// report may be stale, so dst is still asked, and its agreement overrules the rejection.
	overrulable := localErr != nil && keyengine.RejectedByStatus(view, facts, command)
	if localErr != nil && !overrulable { // final, unless this node lost leadership and so read stale state
		return false, w.rejectUnlessDeposed(ctx, localErr)
	}
	if dst == w.Place.Region { // UpdatePrimaryRegion to the current primary changes nothing
		return false, nil
	}

	query.Partition = w.Place.Partition
	query.Account, query.KeyID = ref.Account, ref.KeyID
	query.Spec = spec
	if key, ok := view.Family(ref); ok {
		query.Usage, query.Origin = key.Shared.Usage, key.Shared.Origin
		// A new replica gets its material from this Region, unless the material is imported. If the bytes of
		// any material that the key lists (Held) are missing here, the replica would stay Creating forever.
		mustSendMaterial := query.Operation == replication.PreReplicate && !key.Shared.External()
		if mustSendMaterial && len(view.Unstored(key.Held)) > 0 {
			return false, kmsapi.Errorf(kmsapi.KMSInvalidStateException,
				"Key %s cannot be replicated, because it was restored without some of its key material.", ref.KeyID)
		}
	}

	if overrulable {
		return w.askToOverrule(ctx, dst, query, localErr)
	}
	agreed, remoteErr := w.requestConsent(ctx, dst, query)
	if remoteErr != nil {
		return false, remoteErr
	}
	return agreed, nil
}

// askToOverrule sends the query pre to Region dst for a command that this Region rejects, with localErr,
// only because of dst's last status report. It returns an error unless dst agrees to the command.
func (w *writer) askToOverrule(
	ctx context.Context, dst string, pre replication.ConsentRequest, localErr error,
) (agreed bool, err error) {
	agreed, remoteErr := w.requestConsent(ctx, dst, pre)
	if agreed {
		return true, nil
	}
	// dst's own error is more current than its report. NotFoundException is the exception, because dst
	// also returns it for a replica that is still being created.
	if remoteErr != nil && remoteErr.Code != kmsapi.NotFoundException {
		return false, remoteErr
	}
	return false, w.rejectUnlessDeposed(ctx, localErr)
}

// rejectUnlessDeposed returns rejection, unless this node is no longer the leader and so decided from stale
// state.
func (w *writer) rejectUnlessDeposed(ctx context.Context, rejection error) error {
	if _, deposed := w.Position(ctx); deposed != nil {
		return deposed
	}
	return rejection
}

// requestConsent sends the query pre to Region dst. It returns true if dst agrees, an error if dst rejects
// the operation, and neither if dst's decision is unknown.
func (w *writer) requestConsent(
	ctx context.Context, dst string, pre replication.ConsentRequest,
) (agreed bool, apiErr *kmsapi.Error) {
	now := w.Now()
	if c, ok := w.relay.(consenter); ok {
		agreed, apiErr = c.Consent(ctx, dst, pre)
	} else {
		apiErr = w.relay.Precheck(ctx, dst, pre)
	}
	if apiErr == nil {
		return agreed, nil
	}
	check := kmsapi.CheckPrimary
	if pre.Operation == replication.PreReplicate {
		check = kmsapi.CheckReplica
	}
	key := arn.Key{Partition: pre.Partition, Region: dst, Account: pre.Account, ID: pre.KeyID}
	kind := keyengine.Kind{Spec: pre.Spec, Usage: pre.Usage, Origin: pre.Origin}
	if denial := keyengine.RemoteDenial(apiErr, check, key, kind, now); denial != nil {
		apiErr = &kmsapi.Error{Code: apiErr.Code, Message: apiErr.Message, Denial: denial}
	}
	return false, apiErr
}

// statusWait limits how long a request waits for a replica's status report.
const statusWait = time.Second

// awaitStatus waits up to statusWait while a replica's last status report is the only reason to
// reject command. The client may have changed the replica just before, with the report still in
// flight. The command needs the report itself, because the key record must never get ahead of what
// the replicas have reported.
func (w *writer) awaitStatus(ctx context.Context, call *kmsapi.Call, command keyengine.Command) {
	if !w.canAwaitReplicas() {
		return
	}
	w.awaitState(ctx, statusWait, func(v *keyengine.View) bool {
		return !keyengine.RejectedByStatus(v, w.facts(call), command)
	})
}

// canAwaitReplicas reports whether replication proceeds while a request waits.
func (w *writer) canAwaitReplicas() bool { return w.relay != nil && !w.manual && !w.past }

// awaitState waits up to timeout for the applied state to satisfy done.
func (w *writer) awaitState(ctx context.Context, timeout time.Duration, done func(*keyengine.View) bool) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		seq := w.Store.Applied().Seq
		if done(w.view()) {
			return
		}
		if err := w.Store.WaitApplied(ctx, seq+1); err != nil {
			return
		}
	}
}

// consenter is a [Relay] that can tell a peer's agreement from its silence.
type consenter interface {
	Consent(ctx context.Context, dst string, pre replication.ConsentRequest) (agreed bool, apiErr *kmsapi.Error)
}

var _ consenter = (*replication.Relay)(nil)

// relayAdapter exposes a Region to its cross-Region replicator as a replication.Region.
type relayAdapter struct{ *Region }

var _ replication.Region = relayAdapter{}

// View calls read with a view of the applied state. It implements replication.Region.
func (a relayAdapter) View(read func(*keyengine.View)) { read(a.view()) }

// Propose runs a command on the leader and waits until it is applied. It implements
// replication.Region.
func (a relayAdapter) Propose(ctx context.Context, c keyengine.Command, secrets []eventlog.Secret) error {
	p, err := a.activeProposer()
	if err != nil {
		return err
	}
	return a.proposeInternal(ctx, p, c, secrets)
}

// Precheck checks whether this Region would now create the requested replica or accept the primary
// role. It implements replication.Region.
func (a relayAdapter) Precheck(ctx context.Context, pre replication.ConsentRequest) (apiErr *kmsapi.Error) {
	// The requesting Region treats the decision as final, so it must not come from the stale state
	// of a deposed leader.
	position, err := a.Position(ctx)
	if err == nil {
		err = a.Store.WaitApplied(ctx, position.Seq)
	}
	if err != nil {
		return kmsapi.Errorf(kmsapi.DependencyTimeoutException, "Region %s cannot decide now: %v.", a.Place.Region, err)
	}
	ref := keyengine.Ref{Account: pre.Account, KeyID: pre.KeyID}
	facts := a.systemFacts()
	facts.Now = a.Now()
	if apiErr = a.setRemoteCaller(pre, &facts); apiErr != nil {
		return apiErr
	}
	a.snapshot(func(v *keyengine.View) { apiErr = evaluatePrecheck(v, facts, ref, pre) })
	return apiErr
}

// evaluatePrecheck returns the error with which this Region would reject a peer's ReplicateKey or
// UpdatePrimaryRegion, or nil. It checks authorization before key state.
func evaluatePrecheck(
	v *keyengine.View, f keyengine.Facts, ref keyengine.Ref, pre replication.ConsentRequest,
) *kmsapi.Error {
	var apiErr *kmsapi.Error
	switch pre.Operation {
	case replication.PreReplicate:
		kind := keyengine.Kind{Spec: pre.Spec, Usage: pre.Usage, Origin: pre.Origin}
		if err := v.AuthorizeReplica(f, ref, kind, pre.Init); errors.As(err, &apiErr) {
			return apiErr
		}
		return v.PrecheckReplica(ref, pre.Init)
	case replication.PreUpdatePrimary:
		if err := v.AuthorizePrimary(f, ref); errors.As(err, &apiErr) {
			return apiErr
		}
		if pre.Arrived { // the key state is checked later, when the key record is applied
			return nil
		}
		return v.PrecheckPrimary(ref)
	}
	return nil
}

// Life returns the Region's recovery epoch. It implements replication.Region.
func (a relayAdapter) Life() uint64 { return a.life() }

// Outlived starts recovery from log loss, because a peer has seen this Region in a later recovery
// epoch. It implements replication.Region.
func (a relayAdapter) Outlived(ctx context.Context, remembered uint64) error {
	return a.beginLifeAfter(ctx, remembered)
}
