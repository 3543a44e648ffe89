package keyengine

import (
	"iter"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// ReplicaCall is the former name of [ReplicaAuditEntry].
//
// Deprecated: Use [ReplicaAuditEntry].
func ReplicaCall(p Place, r *family.Record, init family.Init) (*kmsapi.CreateKeyRequest, *kmsapi.CreateKeyResponse) {
	return ReplicaAuditEntry(p, r, init)
}

// Judge is the former name of [View.CheckPermission].
//
// Deprecated: Use [View.CheckPermission].
func (v *View) Judge(f Facts, permission string, keyID string) error {
	return v.CheckPermission(f, permission, keyID)
}

// Aware is the former name of [IsPermission].
//
// Deprecated: Use [IsPermission].
func Aware(permission string) bool {
	return IsPermission(permission)
}

// AuthorizeAlone is the former name of [View.AuthorizeResource].
//
// Deprecated: Use [View.AuthorizeResource].
func (v *View) AuthorizeAlone(f Facts, op string, resource string) error {
	return v.AuthorizeResource(f, op, resource)
}

// Waiting is the former name of [View.ScheduledWork].
//
// Deprecated: Use [View.ScheduledWork].
func (v *View) Waiting(from int64) iter.Seq[Work] {
	return v.ScheduledWork(from)
}

// Usable is the former name of [UsableKey].
//
// Deprecated: Use [UsableKey].
type Usable = UsableKey

// UnsettledStores is the former name of [View.TransitioningStores].
//
// Deprecated: Use [View.TransitioningStores].
func (v *View) UnsettledStores() iter.Seq[StoreRef] {
	return v.TransitioningStores()
}

// StoreToDraw is the former name of [View.StoreForRandom].
//
// Deprecated: Use [View.StoreForRandom].
func (v *View) StoreToDraw(f Facts, id *string) (StoreRef, *CustomStore, error) {
	return v.StoreForRandom(f, id)
}

// Stored is the former name of [BackingKey].
//
// Deprecated: Use [BackingKey].
type Stored = BackingKey

// StoredKey is the former name of [View.BackingKeyOf].
//
// Deprecated: Use [View.BackingKeyOf].
func (v *View) StoredKey(ref Ref) *BackingKey {
	return v.BackingKeyOf(ref)
}

// TakenUp is the former name of [AcceptedMaterial].
//
// Deprecated: Use [AcceptedMaterial].
type TakenUp = AcceptedMaterial

// RememberedFor is the former name of [DedupWindow].
//
// Deprecated: Use [DedupWindow].
const RememberedFor = DedupWindow

// OldestReplies is the former name of [ReplyExpiryPrefix].
//
// Deprecated: Use [ReplyExpiryPrefix].
func OldestReplies() []byte {
	return ReplyExpiryPrefix()
}

// Answer is the former name of [CommandReply].
//
// Deprecated: Use [CommandReply].
type Answer = CommandReply

// Remembered is the former name of [View.CachedReply].
//
// Deprecated: Use [View.CachedReply].
func (v *View) Remembered(dedup []byte) (string, []byte, bool) {
	return v.CachedReply(dedup)
}

// MayMake is the former name of [Grant.CanDelegate].
//
// Deprecated: Use [Grant.CanDelegate].
func (g *Grant) MayMake(child *Grant) bool {
	return g.CanDelegate(child)
}

// Fit is the former name of [GrantQuery].
//
// Deprecated: Use [GrantQuery].
type Fit = GrantQuery

// Unmade is the former name of [View.MissingManagedKeys].
//
// Deprecated: Use [View.MissingManagedKeys].
func (v *View) Unmade(f Facts, op string, in kmsapi.Input) []string {
	return v.MissingManagedKeys(f, op, in)
}

// HandsOver is the former name of [View.HandoffDeadline].
//
// Deprecated: Use [View.HandoffDeadline].
func (v *View) HandsOver(ref Ref, now int64, timeout int64) (int64, bool) {
	return v.HandoffDeadline(ref, now, timeout)
}
