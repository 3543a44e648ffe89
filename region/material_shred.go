package region

import (
	"context"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/internal/tuning"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyring"
)

// Erased key material survives in old logs, snapshots and backups, each material wrapped under its
// own key, a leaf of the key ring's hierarchy. Each node therefore crypto-shreds it by destroying
// that leaf key: in memory while applying the log record, and on disk soon after.
//
// The leaves to keep are derived from the state alone: those that it refers to, plus the unassigned
// ones from View.NextLeaf on. This makes shredding crash-safe, because a node reconciles its ring
// with the state after a restart or snapshot restore.
const (
	minSaveInterval = 100 * time.Millisecond // minimum time between key ring saves, to batch deletions
	saveDelayFactor = 10                     // wait this many times the last save's duration before the next
	confirmInterval = time.Second
	scrubInterval   = 5 * time.Second
	maxConfirmed    = 1024 // materials per ConfirmDestroyed command
)

// ringProgress tracks how far this node's key ring has caught up with the applied state.
type ringProgress struct {
	wakeup      chan struct{} // wakes maintainRing
	requested   atomic.Uint64 // full reconciliations requested
	reconciled  atomic.Uint64 // value of requested at the last completed reconciliation
	saved       atomic.Uint64 // value of Ring.Changes at the last save
	term        atomic.Uint64 // Raft term of the latest allocated leaf
	backlog     atomic.Pointer[ShredBacklog]
	erased      atomic.Uint64 // number of times that leaves were erased
	shreddedSeq atomic.Uint64 // log record up to which shredding is durable
}

func (p *ringProgress) wake() {
	select {
	case p.wakeup <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// eraseLeaves crypto-shreds erased key material by destroying its wrapping keys (leaves) in the
// in-memory key ring, and schedules a save.
func (r *Region) eraseLeaves(leaves []uint64) {
	if len(leaves) == 0 || r.Level() < levelShredding {
		return
	}
	for _, leaf := range leaves {
		r.Ring.Destroy(leaf, leaf)
	}
	// Destroy has no effect until the first reconciliation has removed the ring's master key. If that is in progress,
	// it may have read the state before this record, and so keep the leaves.
	if slices.ContainsFunc(leaves, r.Ring.HasLeaf) {
		r.requestRingReconcile()
	}
	r.rings.erased.Add(1)
	r.rings.wake()
}

// updateRingForRows updates the node's key ring, which holds its key-encryption keys, after a log
// record changed the given rows. Three rows affect the ring: the rotation count of the key that
// protects replicated key material, the feature level (format version), and the counter that
// assigns wrapping keys.
func (r *Region) updateRingForRows(keys [][]byte) {
	for _, k := range keys {
		switch string(k) {
		case keyengine.RowStep:
			r.syncSealingKey()
		case keyengine.RowLevel:
			r.requestRingReconcile()
		case keyengine.RowLeaf: // a term's first leaf retires the unused leaves of earlier terms
			term := r.view().NextLeaf() / keyring.FirstLeaf
			previous := r.rings.term.Swap(term)
			if previous != term {
				r.requestRingReconcile()
			}
		}
	}
}

// requestRingReconcile schedules a full comparison of the key ring with the applied state.
func (r *Region) requestRingReconcile() {
	r.rings.requested.Add(1)
	r.rings.wake()
}

// maintainRing reconciles and saves the key ring whenever it is woken, until ctx is done.
func (r *Region) maintainRing(ctx context.Context) {
	for {
		select {
		case <-r.rings.wakeup:
		case <-ctx.Done():
			return
		}
		start := time.Now()
		for ctx.Err() == nil {
			err := r.syncRing(ctx)
			if err == nil {
				break
			}
			r.Logger.Error("failed to save the key ring; "+
				"deleted key material remains recoverable from disk until a retry succeeds",
				"err", err)
			wake.Sleep(ctx, saveRetryDelay)
		}
		wake.Sleep(ctx, max(minSaveInterval, saveDelayFactor*time.Since(start)))
	}
}

// syncRing runs any requested reconciliation of the key ring, then saves the ring if it has
// changed.
func (r *Region) syncRing(ctx context.Context) error {
	// Leaves erased up to seq are already destroyed in memory, or a reconciliation is already requested.
	seq := r.Store.Applied().Seq
	requested := r.rings.requested.Load()
	if requested != r.rings.reconciled.Load() {
		leaves, next := r.leavesInUse(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if next > 0 {
			if err := r.Ring.DestroyExcept(leaves, next); err != nil {
				return err
			}
		}
	}
	if changes := r.Ring.Changes(); changes != r.rings.saved.Load() {
		if err := r.SaveRing(); err != nil {
			return err
		}
		r.rings.saved.Store(changes)
	}
	r.rings.shreddedSeq.Store(seq)
	r.rings.reconciled.Store(requested)
	return nil
}

// leavesInUse returns the wrapping keys (leaves) that the key ring must keep: those of the stored
// secrets, and all from next on, which are not assigned yet. next is 0 if the feature level does not
// allow crypto-shredding. The result is incomplete if ctx is done.
func (r *Region) leavesInUse(ctx context.Context) (leaves []uint64, next uint64) {
	r.snapshot(func(v *keyengine.View) {
		if v.Level() < levelShredding {
			return
		}
		next = v.NextLeaf()
		for leaf := range v.Leaves() {
			leaves = append(leaves, leaf)
			if ctx.Err() != nil {
				return // do not delay shutdown by scanning millions of leaves
			}
		}
	})
	return leaves, next
}

// scrubHeap forces garbage collection after a key is erased, so that freed copies of its plaintext
// are overwritten (this relies on GODEBUG=clobberfree=1). Each round collects twice to empty
// sync.Pools, and later rounds catch memory that was still in use.
func (r *Region) scrubHeap(ctx context.Context) {
	seen, rounds := r.rings.erased.Load(), 0
	every(ctx, scrubInterval, func() {
		if now := r.rings.erased.Load(); now != seen {
			seen, rounds = now, 4
		}
		if rounds > 0 {
			rounds--
			runtime.GC()
			runtime.GC()
		}
	})
}

// ShreddedSeq returns the log record up to which this node has finished crypto-shredding: its key
// ring, in memory and on disk, cannot unwrap any material erased by then.
func (r *Region) ShreddedSeq() uint64 {
	seq := r.Store.Applied().Seq
	if r.rings.requested.Load() == r.rings.reconciled.Load() && r.Ring.Changes() == r.rings.saved.Load() {
		return seq
	}
	return r.rings.shreddedSeq.Load()
}

// ShredBacklog counts erased key materials whose crypto-shredding is not confirmed, and lists the
// nodes that may still be able to unwrap them.
type ShredBacklog struct {
	Materials int // capped at 1024
	Nodes     []string
}

// ShredBacklog returns the erased key materials that still await crypto-shredding. It returns nil
// if there are none or this node is not the leader.
func (r *Region) ShredBacklog() *ShredBacklog {
	if r.proposer.Load() == nil {
		return nil
	}
	return r.rings.backlog.Load()
}

// confirmDestroyed records in the log that deleted key material is unrecoverable. A material is first
// erased from the replicated state, and each node then destroys its wrapping key (crypto-shredding).
// Once all nodes have done so, confirmDestroyed commits ConfirmDestroyed for up to maxConfirmed
// materials. It also publishes the backlog for status reports. pending is true if it found any erased
// materials, so that the caller checks again.
func (r *Region) confirmDestroyed(ctx context.Context) (pending bool) {
	p, err := r.activeProposer()
	if err != nil {
		return true
	}
	p.poll.Store(&shredPoll{stored: map[family.MaterialID]bool{}})
	defer p.poll.Store(nil)
	var erased []keyengine.Erased
	for m := range r.view().Erased() {
		erased = append(erased, m)
		if len(erased) == tuning.Min(tuning.Overrides.RoundKeys, maxConfirmed) {
			break
		}
	}
	if len(erased) == 0 {
		r.rings.backlog.Store(nil)
		return false
	}
	// Unlike Applied, Seq includes a record whose rows have only just become visible.
	unfinished, err := r.PendingShredders(ctx, r.Store.Seq())
	r.rings.backlog.Store(&ShredBacklog{Materials: len(erased), Nodes: unfinished})
	if err != nil || len(unfinished) > 0 {
		return true
	}
	err = r.proposeInternal(ctx, p, keyengine.ConfirmDestroyed{Materials: erased}, nil)
	if err != nil && ctx.Err() == nil {
		r.Logger.Warn("failed to commit the confirmation that key material was destroyed; will retry",
			"materials", len(erased), "err", err)
	}
	return true
}

// A shredPoll collects the key material that is stored while the leader polls the nodes about erased material.
//
// Material that is imported again gets a new wrapping key. If it is then deleted again, the state looks as it did
// before the poll, but no node has been asked about the new key. Such material must wait for the next poll.
type shredPoll struct {
	stored map[family.MaterialID]bool // used only by the proposer's goroutine
}

// add notes the key material of a log record. It does nothing if s is nil.
func (s *shredPoll) add(secrets []eventlog.Secret) {
	if s == nil {
		return
	}
	for _, secret := range secrets {
		s.stored[secret.ID] = true
	}
}

// withoutReimported removes from a ConfirmDestroyed command the material that was stored again since its poll
// began, including earlier in this batch. It returns any other command unchanged.
func (b *batch) withoutReimported(command keyengine.Command) keyengine.Command {
	c, ok := command.(keyengine.ConfirmDestroyed)
	if !ok {
		return command
	}
	poll := b.p.poll.Load()
	if poll == nil { // the leader has stopped waiting for the command
		return keyengine.ConfirmDestroyed{}
	}
	poll.add(b.secrets)
	c.Materials = slices.DeleteFunc(slices.Clone(c.Materials), func(e keyengine.Erased) bool {
		return poll.stored[e.ID] || poll.stored[keyengine.ScopedSecretID(e.Ref.Account, e.ID)]
	})
	return c
}

// conflicts reports whether pr adds key material that an earlier command in the batch added or
// erased. The store writes all of a record's secrets before applying its events, so material that
// is re-added within one record would be lost.
func (b *batch) conflicts(pr *proposal) bool {
	for _, s := range pr.secrets {
		if b.changesSecret(s.ID) {
			return true
		}
		_, imports := pr.command.(keyengine.ImportKeyMaterial)
		if imports && b.changesSecret(keyengine.ScopedSecretID(pr.facts.Caller.Account, s.ID)) {
			return true
		}
	}
	return false
}

// changesSecret reports whether the batch adds or erases the secret with the given secret ID.
func (b *batch) changesSecret(id family.MaterialID) bool {
	key := keyengine.SecretKey(id)
	_, stored := b.p.state.Get(key)
	_, kept := b.overlay.Get(key)
	erased := stored && !kept
	added := slices.ContainsFunc(b.secrets, func(s eventlog.Secret) bool { return s.ID == id })
	return erased || added
}
