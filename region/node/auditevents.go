package node

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/panics"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

const (
	auditCursorInterval = time.Second            // minimum interval between saves of the audit cursor
	auditBatchDelay     = 100 * time.Millisecond // delay to batch log records; one scan costs as much as ten records
)

// auditEvents tails the event log and writes service-initiated events, such as automatic rotations,
// to the audit log. Every node does so with the same event IDs, so the audit trail is complete as
// long as one node keeps its files. After a crash, a node logs the last second's events again under
// the same IDs.
func (a *auditor) auditEvents(ctx context.Context) {
	path := filepath.Join(a.config.Dir.Audit(), "position")
	first := readCursor(path) + 1 // the file has the last record that was audited
	cursor := &auditCursor{path: path, next: first, saved: first}
	defer a.saveAuditCursor(cursor)
	for {
		a.skipUnauditable(cursor)
		for stored := range a.history.records(ctx, cursor.next, a.warnNotAudited) { // the log records from next on
			for _, e := range a.eventsOf(stored) {
				a.log.RecordEvent(e)
				cursor.unflushed = true
			}
			cursor.next = stored.Seq + 1
			if ctx.Err() != nil {
				return
			}
		}
		if time.Since(cursor.savedAt) >= auditCursorInterval {
			a.saveAuditCursor(cursor)
		}
		if err := a.history.store.WaitApplied(ctx, cursor.next); err != nil {
			return
		}
		// Let more records accumulate, because each scan of the log has a fixed cost.
		select {
		case <-ctx.Done():
			return
		case <-time.After(auditBatchDelay):
		}
	}
}

// auditCursor is how far auditEvents has read the event log.
type auditCursor struct {
	path    string // of the file that keeps the position across restarts
	next    uint64 // sequence number of the next log record to audit
	saved   uint64 // the value of next at the last save
	savedAt time.Time

	unflushed bool // events before next may not be durable in the audit log yet
}

// saveAuditCursor writes the cursor's file, if the cursor has moved. The events that it has passed must be durable
// first, because a node that loses them in a crash never reads their log records again.
func (a *auditor) saveAuditCursor(c *auditCursor) {
	if c.saved == c.next {
		return
	}
	var err error
	if c.unflushed {
		err = a.log.Flush()
		c.unflushed = err != nil
	}
	if err == nil {
		err = writeCursor(c.path, c.next-1)
	}
	if err != nil {
		a.config.Logger.Warn("failed to save the audit cursor; some events may be audited twice", "err", err)
	}
	c.saved, c.savedAt = c.next, time.Now()
}

// skipUnauditable moves the cursor past all applied log records if none of the unread ones has an event to
// audit, which saves reading them. lastAuditable is the newest record that may have one.
func (a *auditor) skipUnauditable(c *auditCursor) {
	// Read applied first: a record sets lastAuditable before it counts as applied, so none is missed.
	applied := a.history.store.Applied().Seq
	if a.lastAuditable.Load() < c.next {
		c.next = max(c.next, applied+1)
	}
}

func (a *auditor) warnNotAudited(err error) {
	a.config.Logger.Warn("cannot read archived log records; "+
		"their service-initiated events are missing from this node's audit log", "err", err)
}

// auditTracker wraps region.Domain to note what the audit log needs to know of each log record as it
// is applied.
type auditTracker struct {
	region.Domain
	auditor *auditor
}

// Evolve applies the events of a log record to the state. It implements statedb.Domain.
func (t auditTracker) Evolve(w rows.Writer, seq uint64, record *eventlog.Record) error {
	for _, e := range record.Events {
		if !audited(e) {
			continue
		}
		t.auditor.lastAuditable.Store(seq)
		if codec.Name(e) == "KeyDeleted" {
			t.noteStore(keyengine.NewView(w, t.Place), e)
		}
	}
	return t.Domain.Evolve(w, seq, record)
}

// noteStore remembers the custom key store of the key that e deletes. The event does not name it, and
// the state no longer does once e is applied.
func (t auditTracker) noteStore(v *keyengine.View, e eventlog.Event) {
	decoded, err := codec.Decode(e)
	deletion, ok := decoded.(keyengine.FamilyEvent)
	if err != nil || !ok {
		return
	}
	if key := v.BackingKeyOf(deletion.Ref); key != nil {
		t.auditor.deletedFrom.Store(deletion.Ref, v.UsedStore(*key))
	}
}

// eventsOf returns the audit events for one log record. It skips an unreadable record, even on a
// panic, because the node would otherwise fail on the same record after every restart.
func (a *auditor) eventsOf(stored statedb.Stored) (found []audit.Event) {
	defer func() {
		if p := recover(); p != nil {
			a.config.Logger.Error("panic while auditing a log record; its events are missing from the audit log",
				"seq", stored.Seq, panics.Details(p))
		}
	}()

	record, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		a.config.Logger.Error("failed to decode an event log record", "seq", stored.Seq, "err", err)
		return nil
	}

	// A record batches several commands. Their events form one list, in which each command owns the next
	// command.Events entries.
	next := 0
	for _, command := range record.Commands {
		// If the command received a multi-Region key's state from another Region, that has details which the
		// audit records of its later events need, such as the original caller.
		var accepted *family.Record
		for range command.Events {
			i := next
			next++
			if !audited(record.Events[i]) { // checks only the type, to save decoding
				continue
			}
			decoded, err := codec.Decode(record.Events[i])
			if err != nil {
				a.config.Logger.Error("failed to decode an event; it is missing from the audit log",
					"seq", stored.Seq, "err", err)
				continue
			}
			keyEvent, ok := decoded.(keyengine.FamilyEvent) // an event in a key's lifecycle or replication
			if !ok {
				continue
			}
			if received, ok := keyEvent.Event.(family.RecordAccepted); ok {
				accepted = &received.Record
			}
			if e, ok := a.auditEvent(&command, keyEvent, accepted); ok {
				e.ID, e.At = a.eventID(record, stored.Seq, i), record.At
				found = append(found, perMaterial(e, keyEvent.Event)...) // an erasure yields one per key material
			}
		}
	}
	return found
}

// perMaterial returns one copy of e for each key material that cause erases, or else e alone.
func perMaterial(e audit.Event, cause family.Event) []audit.Event {
	erased, ok := cause.(family.MaterialErased)
	if !ok {
		return []audit.Event{e}
	}
	var events []audit.Event
	for _, id := range erased.Materials {
		e.Material = id.String()
		events = append(events, e)
		e.ID = uuid.NewSHA1(uuid.NameSpaceURL, []byte(e.ID)).String()
	}
	return events
}

// audited reports whether auditEvent may log or need an event of this type, so that callers can skip
// decoding all other events.
func audited(e eventlog.Event) bool {
	switch codec.Name(e) {
	case "ReplicaCreated", "ReplicaRefused", "RecordAccepted", "StatusReceived", "Frozen", "HandoffRefused",
		"RotationActivated", "KeyDeleted", "MaterialErased", "MemberFenced", "PrimaryForced":
		return true
	}
	return false
}

// eventID returns a deterministic UUID for event i of a log record. All nodes compute the same ID.
func (a *auditor) eventID(record *eventlog.Record, seq uint64, i int) string {
	name := []byte(a.config.Cluster.ID + "/" + a.config.Region.Name)
	for _, v := range []uint64{record.Term, uint64(record.At), seq, uint64(i)} {
		name = binary.BigEndian.AppendUint64(name, v)
	}
	return uuid.NewSHA1(uuid.NameSpaceURL, name).String()
}

// auditEvent converts an event from the log to an audit event. It returns false for events that are
// not audited, including those caused by an API request to this Region, since the request has its
// own audit record. accepted is the multi-Region key state that the same command received from
// another Region, or nil.
func (a *auditor) auditEvent(
	command *eventlog.Command, fe keyengine.FamilyEvent, accepted *family.Record,
) (audit.Event, bool) {
	e := audit.Event{Key: a.arnOf(fe.Ref, a.config.Region.Name)}
	switch event := fe.Event.(type) {
	case family.ReplicaCreated:
		a.fillCreateKey(&e, &event.Record)
	case family.ReplicaRefused: // logged as a failed CreateKey
		a.fillCreateKey(&e, &event.Record)
		e.Output, e.Err = nil, rejectionError(event.Reason)
	case family.Frozen: // this replica agreed to become the primary
		a.fillUpdatePrimaryRegion(&e, accepted)
	case family.HandoffRefused: // this replica declined to become the primary
		a.fillUpdatePrimaryRegion(&e, accepted)
		e.Err = rejectionError(event.Reason)
	case family.StatusReceived:
		// AWS logs the copying of shared properties in the primary's Region, without naming the replica.
		e.Name = "SynchronizeMultiRegionKey"
		e.API = true // CloudTrail logs it as an API call, although KMS initiates it
		replicaExists := event.Status.State != family.Deleted
		return e, replicaExists && !event.LocalChange
	case family.RotationActivated:
		fillRotateKey(&e, &event.Record)
	case family.MemberFenced: // an operator declared a Region lost
		e.Name = "FenceLostRegion"
	case family.PrimaryForced:
		e.Name = "ForcePromote"
	case family.KeyDeleted:
		e.Name = "DeleteKey"
		// The key's state is gone, so its custom key store, if any, was noted when the deletion was applied.
		store, _ := a.deletedFrom.LoadAndDelete(fe.Ref)
		e.Store, _ = store.(*kmsapi.UsedStore)
	case family.MaterialErased:
		e.Name = "DeleteExpiredKeyMaterial"
		// Only the expiry of imported material is audited here. Either the event says so, or the key's
		// scheduled work (RunDue) has caused it.
		scheduled := command.Operation == keyengine.RunDue{}.Operation()
		isRepair := slices.ContainsFunc(event.Materials, family.MaterialID.IsZero) // of an empty rotation
		return e, event.Expired || (scheduled && !isRepair)
	default:
		return e, false
	}
	return e, true
}

// fillCreateKey fills e with the CreateKey event that the replica's Region logs for a ReplicateKey
// request made in the primary's Region.
func (a *auditor) fillCreateKey(e *audit.Event, r *family.Record) {
	e.Name, e.API = "CreateKey", true
	init := family.Init{}
	for _, m := range r.Members {
		if m.Region == a.config.Region.Name && m.Init != nil {
			init = *m.Init
		}
	}
	in, out := keyengine.ReplicaAuditEntry(a.config.place(), r, init)
	e.Input, e.Output, e.Caller = in, out, decodeCaller(init.Caller)
}

// fillUpdatePrimaryRegion fills e with the event that the new primary's Region logs for an
// UpdatePrimaryRegion request made in another Region.
func (a *auditor) fillUpdatePrimaryRegion(e *audit.Event, accepted *family.Record) {
	e.Name, e.API = "UpdatePrimaryRegion", true
	e.Input = &kmsapi.UpdatePrimaryRegionRequest{KeyId: new(e.Key.String()), PrimaryRegion: new(a.config.Region.Name)}
	if accepted != nil && accepted.Handoff != nil {
		e.Caller = decodeCaller(accepted.Handoff.Caller)
	}
}

// decodeCaller decodes the identity of a caller in another Region. It returns nil if the encoding
// is absent or unknown, as in records written by other releases.
func decodeCaller(b []byte) *identity.RemoteCaller {
	t, err := identity.DecodeRemoteCaller(b)
	if err != nil {
		return nil
	}
	return t
}

// rejectionError converts a rejection reason, either "code: message" or a key state, to an API
// error.
func rejectionError(reason string) *kmsapi.Error {
	if code, message, ok := strings.Cut(reason, ": "); ok {
		return &kmsapi.Error{Code: code, Message: message}
	}
	return &kmsapi.Error{Code: kmsapi.KMSInvalidStateException, Message: "The key is " + reason + "."}
}

func (a *auditor) arnOf(ref keyengine.Ref, region string) arn.Key {
	return arn.Key{Partition: a.config.place().Partition, Region: region, Account: ref.Account, ID: ref.KeyID}
}

// fillRotateKey fills e with the rotation that made r's current key material current. The previous
// material is the last one that a rotation activated before, or else the first.
func fillRotateKey(e *audit.Event, r *family.Record) {
	e.Name, e.RotationType = "RotateKey", "AUTOMATIC"
	e.Origin, e.Material = r.Origin, r.Current.String()
	for i, m := range r.Materials {
		switch {
		case m.ID == r.Current && m.Type == family.OnDemand:
			e.RotationType = "ON_DEMAND"
		case m.ID != r.Current && (i == 0 || m.RotatedAt != 0):
			e.PreviousMaterial = m.ID.String()
		}
	}
}

// readCursor returns the sequence number of the last audited log record, or 0 if the cursor file is
// missing or corrupt. Starting over is safe because duplicate audit events have the same ID.
func readCursor(path string) uint64 {
	text, err := os.ReadFile(path)
	if err != nil || len(text) > 32 {
		return 0
	}
	seq, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 63)
	if err != nil {
		return 0
	}
	return seq
}

func writeCursor(path string, seq uint64) error {
	next := path + ".new"
	if err := os.WriteFile(next, strconv.AppendUint(nil, seq, 10), 0o600); err != nil {
		return err
	}
	return os.Rename(next, path)
}
