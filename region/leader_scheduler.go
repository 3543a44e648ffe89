package region

import (
	"context"
	"errors"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/wake"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Polling interval and batch size for scheduled work, such as key rotation and deletion.
const (
	schedulerInterval = 500 * time.Millisecond
	maxDuePerRound    = 256 // keys processed per round
)

// systemPrincipal is the caller recorded for commands that the Region issues itself.
var systemPrincipal = kmsapi.Principal{ARN: "meridian"}

// runScheduler executes scheduled work in due order until ctx is done: key deletions, automatic
// rotations and timeouts of primary Region handoffs.
func (r *Region) runScheduler(ctx context.Context) {
	for {
		r.dueRound(ctx)
		select {
		case <-ctx.Done():
			return
		case <-r.dueNow:
		case <-wake.Tick(schedulerInterval):
		}
	}
}

// OverdueKeys returns the keys with scheduled work that is due, or an error if they are too many.
// It is also a read barrier: when it returns, the relay has been notified of every write that was
// acknowledged before the call, and of all scheduled work that is no longer due.
func (r *Region) OverdueKeys(ctx context.Context) (due []keyengine.Ref, err error) {
	if err := r.catchUp(ctx); err != nil {
		return nil, err
	}
	r.snapshot(func(v *keyengine.View) { due = r.dueKeys(v, r.Now()) })
	if len(due) > 0 {
		r.wakeScheduler() // the caller is waiting for this work
	}
	if len(due) == maxDuePerRound {
		return nil, errors.New("too many keys have overdue scheduled work to list them")
	}
	return due, r.Store.WaitApplied(ctx, r.Store.Seq()) // rows are readable before OnApply is called
}

func (r *Region) wakeScheduler() {
	select {
	case r.dueNow <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// dueKeys returns the first maxDuePerRound keys with scheduled work that is due.
func (r *Region) dueKeys(view *keyengine.View, now int64) (due []keyengine.Ref) {
	for ref := range view.Due(now) {
		if _, waits := view.HandoffDeadline(ref, now, r.handoffTimeout()); waits {
			continue
		}
		due = append(due, ref)
		if len(due) == maxDuePerRound {
			break
		}
	}
	return due
}

func (r *Region) dueRound(ctx context.Context) {
	now := r.Now()
	for _, ref := range r.dueKeys(r.view(), now) {
		err := r.runDue(ctx, ref, now)
		if ctx.Err() != nil || errors.Is(err, eventlog.ErrNotLeader) {
			return
		}
		if err != nil {
			r.Logger.Warn("scheduled key operation failed; will retry", "key", ref.KeyID, "err", err)
		}
	}
}

// handoffTimeout returns the time limit for moving a key's primary Region, in milliseconds. The
// limit is extended so that configured replication delays cannot trigger it.
func (st *state) handoffTimeout() int64 {
	return st.Replication.HandoffTimeout(st.HandoffTimeout).Milliseconds()
}

// runDue commits one key's scheduled work. It does the parts that the engine cannot: generating the
// material for an automatic rotation, and deleting a deleted key's backing key from its HSM.
func (r *Region) runDue(ctx context.Context, ref keyengine.Ref, now int64) error {
	p, err := r.activeProposer()
	if err != nil {
		return err
	}
	command := keyengine.RunDue{Ref: ref}
	var secrets []eventlog.Secret
	if view := r.view(); view.RotationDue(ref, now) {
		key, _ := view.Family(ref)
		material, secret, err := r.newMaterial(ctx, ref, key.Shared.Spec)
		if err != nil {
			return err
		}
		command.Material, secrets = material, []eventlog.Secret{secret}
	}
	backing := r.view().BackingKeyOf(ref)
	if err := r.proposeInternal(ctx, p, command, secrets); err != nil {
		return err
	}
	if backing != nil && r.view().BackingKeyOf(ref) == nil { // the command deleted the key
		r.background(func() {
			r.recoverPanic("delete an HSM key", func() { r.deleteHSMKey(backing.Store, backing.ManagerKey) })
		})
	}
	return nil
}

// background runs f in a goroutine that Close waits for. In a deterministic simulation (see
// Manual), it runs f synchronously.
func (r *Region) background(f func()) {
	if r.manual {
		f()
		return
	}
	r.wg.Go(f)
}

// proposeInternal submits a command on behalf of the Region itself and waits for the result.
func (w *writer) proposeInternal(
	ctx context.Context, p *proposer, c keyengine.Command, secrets []eventlog.Secret,
) error {
	return p.submit(ctx, &proposal{
		command: c, secrets: secrets,
		facts: w.systemFacts(),
	}).err
}
