package region

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/api/inject"
	"github.com/meridian-kms/meridian/region/api/stale"
	"github.com/meridian-kms/meridian/region/internal/journal"
)

// maxProbedStates limits how many earlier states a request is tried against when listing its
// possible stale responses.
const maxProbedStates = 64

// serveStale injects a stale read, as the gateway directs. It undoes recent log records in a private view of
// the state, and serves the request from that view. The directive has one of three fields set:
//   - Before: serve from the state just before the log record with that number.
//   - Lag: serve from the state of that long ago, as far as the consistency level want permits.
//   - Probe: execute nothing, and return the list of possible stale responses in out.
//
// Log records up to mustSee, the position in the request's session and grant tokens, are never undone. done
// is false if the request must be served normally.
func (r *Region) serveStale(
	ctx context.Context, directive inject.Directive, want Consistency, mustSee uint64,
	op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input,
) (out any, err error, done bool) {
	maxAge := stale.MaxAge // only log records younger than this may be undone
	if directive.Lag > 0 {
		permittedByClient := maxLag(want, call)
		maxAge = min(maxAge, directive.Lag, permittedByClient)
	}
	if maxAge == 0 { // the requested consistency level allows no staleness
		return nil, nil, false
	}
	// Catch up first: this node may not have applied the change to hide, or a destruction of key material,
	// which must never be hidden.
	if err := r.tryCatchUp(ctx); err != nil {
		return nil, nil, false
	}
	newest := r.Journal.Newest() // the journal is the undo log
	hasRecentChange := newest != nil && newest.Age(r.Wall(), r.Now()) < maxAge
	if !hasRecentChange { // there is nothing to undo
		return nil, nil, false
	}
	if !r.mayBeStale(op, call, in) { // for example, it would contact an HSM, or it retries a committed write
		return nil, nil, false
	}
	// mustSee covers the session token and GrantTokens. RetireGrant's GrantToken names a log position too.
	mustSee = max(mustSee, r.retireGrantSeq(ctx, in))
	// withPast provides the private view. If it cannot, it skips the function, and done stays false.
	r.withPast(ctx, func(p *pastState) {
		w := &rewinder{pastState: p, op: op, call: call, in: in, mustSee: mustSee, maxAge: maxAge}
		if directive.Probe {
			out, done = w.alternatives(ctx), true
		} else {
			out, err, done = w.serve(ctx, directive.Before)
		}
	})
	return out, err, done
}

// retireGrantSeq returns the log position in the grant token of a RetireGrant request, or 0 if in has no such
// token.
func (r *Region) retireGrantSeq(ctx context.Context, in kmsapi.Input) uint64 {
	retire, ok := in.(*kmsapi.RetireGrantRequest)
	if !ok || retire.GrantToken == nil {
		return 0
	}
	token, err := r.openGrantToken(*retire.GrantToken)
	if err != nil {
		return 0
	}
	return r.grantSeq(ctx, token)
}

// maxLag returns how stale a response may be when the cluster simulates eventual consistency
// (--eventual-consistency). A client that explicitly requests the default or strong level gets no
// staleness.
func maxLag(want Consistency, call *kmsapi.Call) time.Duration {
	switch {
	case want.Level == Strong, want.Level == Default && call.Consistency != "":
		return 0
	case want.Level == Bounded:
		return want.Age
	}
	return stale.MaxAge
}

// mayBeStale reports whether a request can be tried on an earlier state. It cannot if that would
// contact a custom key store or skip the creation of an AWS managed key, or if the request is the
// retry of a committed write, which must get its original response.
func (r *Region) mayBeStale(op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input) bool {
	if op.Name == "CreateKey" || strings.Contains(op.Name, "CustomKeyStore") ||
		len(r.StoresOf(call.Caller.Account, in)) > 0 || len(r.missingManagedKeys(op, call, in)) > 0 {
		return false
	}
	_, _, repeated := r.view().CachedReply(dedupKey(call, op.Name))
	return !repeated
}

// probe returns the responses that a request would have received at earlier log positions, newest
// first, as a []stale.Alternative. It has no side effects.
func (r *Region) probe(
	ctx context.Context, want Consistency, seen uint64, op *kmsapi.Operation, call *kmsapi.Call, in kmsapi.Input,
) any {
	if out, _, done := r.serveStale(ctx, inject.Directive{Probe: true}, want, seen, op, call, in); done {
		return out
	}
	return []stale.Alternative{}
}

// noteStableKeyState records that DescribeKey has reported a multi-Region key as no longer Creating or
// Updating. AWS advises clients to wait for that response, so later stale reads must not show those
// states again.
func (r *Region) noteStableKeyState(call *kmsapi.Call, out any) {
	described, ok := out.(*kmsapi.DescribeKeyResponse)
	if !ok || !arn.IsMultiRegion(*described.KeyMetadata.KeyId) {
		return
	}
	m := described.KeyMetadata
	if *m.KeyState == kmsapi.KeyStateCreating || *m.KeyState == kmsapi.KeyStateUpdating {
		return
	}
	if s, err := ParseSession(call.ResponseHeader(HeaderSession)); err == nil {
		r.Journal.MarkStable(keyengine.Ref{Account: *m.AWSAccountId, KeyID: *m.KeyId}, s.Seq)
	}
}

// A rewinder undoes log records one at a time to find the earlier states from which a request may
// be served as a stale read.
type rewinder struct {
	*pastState
	op      *kmsapi.Operation
	call    *kmsapi.Call
	in      kmsapi.Input
	mustSee uint64        // records up to this one stay visible
	maxAge  time.Duration // so do records of at least this age
}

// serve produces a stale response. It undoes log records, newest first, through the one numbered
// target, or as far as permitted if target is 0, and runs the request on that state. If the target is
// out of reach, or the response is no different from the current one, done is false and the caller must
// serve the request normally.
func (r *rewinder) serve(ctx context.Context, target uint64) (out any, err error, done bool) {
	current := r.try(ctx) // a trial run, without side effects
	if !r.rewindThrough(target) {
		return nil, nil, false
	}
	past := r.try(ctx)
	if !r.differs(past, current) {
		return nil, nil, false
	}
	// A trial stops before it generates a key. In that case, run the request again with the real generator.
	if errors.Is(past.err, errNotExecuted) {
		past.out, past.err = r.run(ctx, r.live.Generator, r.op, r.call, r.in)
	}
	// Label the response with the earlier log position, and the audit record with the injected fault.
	r.live.setSession(r.call, r.seq)
	r.call.Injected = inject.StaleRead
	r.call.Set(stale.PositionHeader, strconv.FormatUint(r.seq, 10))
	return past.out, past.err, true
}

// rewindThrough undoes log records, newest first, through the one numbered target. It returns false if that
// record does not affect the request or may not be hidden. A target of 0 undoes as much as permitted, and
// succeeds if any undone record affects the request.
func (r *rewinder) rewindThrough(target uint64) bool {
	undidChange := false
	for {
		change, ok := r.undoNextChange()
		if !ok {
			return target == 0 && undidChange
		}
		undidChange = true
		if undoneSeq := change.BeforeSeq; undoneSeq <= target {
			return undoneSeq == target
		}
	}
}

// alternatives lists the recent log records that changed the response to this request, newest
// first. Each is a possible stale response.
func (r *rewinder) alternatives(ctx context.Context) []stale.Alternative {
	list := []stale.Alternative{}
	current := r.try(ctx)
	newer := current
	for range maxProbedStates {
		change, ok := r.undoNextChange()
		if !ok {
			break
		}
		past := r.try(ctx)
		if past.summary != newer.summary && r.differs(past, current) {
			if apiErr, ok := errors.AsType[*kmsapi.Error](past.err); ok {
				change.Error, change.Message = apiErr.Code, apiErr.Message
			}
			list = append(list, change)
		}
		newer = past
	}
	return list
}

// undoNextChange undoes log records up to and including the next one that affects the request, and
// describes that record. It returns false if there is no such record or if a stale read may not hide
// it. Any records undone in that case do not affect the request.
func (r *rewinder) undoNextChange() (change stale.Alternative, ok bool) {
	affects, mayAffect := r.readSet()
	for len(r.entries) > 0 {
		e := r.entries[0]
		age := e.Age(r.live.Wall(), r.live.Now())
		if e.Seq <= r.mustSee || age >= r.maxAge || (e.Erased && e.Touches(mayAffect)) {
			break
		}
		if !e.Touches(affects) {
			r.undo()
			continue
		}
		causes, stable := r.transitions(e)
		if stable {
			break
		}
		r.undo()
		return stale.Alternative{BeforeSeq: e.Seq, Causes: causes, Age: age}, true
	}
	return change, false
}

// readSet returns predicates for the keys and aliases that the request depends on: now, in the
// current state of the rewinder, and earlier, when an alias may have named any key of its account.
func (r *rewinder) readSet() (now, earlier func(keyengine.Subject) bool) {
	view, facts := keyengine.NewView(r.rows, r.live.Place), keyengine.Facts{Caller: r.call.Caller}
	subjects, all := view.Subjects(facts, r.op.Name, r.in)
	if id := kmsapi.Member[*string](r.in, "KeyId"); all && id != nil { // the key may be in another account
		subjects, _ = view.Subjects(facts, "DescribeKey", &kmsapi.DescribeKeyRequest{KeyId: id})
	}
	anyAccount := r.op.Name == "ListRetirableGrants"
	now = func(s keyengine.Subject) bool {
		return slices.Contains(subjects, s) || (all && (anyAccount || accountOf(s) == r.call.Caller.Account))
	}
	earlier = func(s keyengine.Subject) bool {
		return now(s) || slices.ContainsFunc(subjects, func(named keyengine.Subject) bool {
			isAlias := !strings.HasPrefix(string(named), keySubjectPrefix)
			return isAlias && accountOf(named) == accountOf(s)
		})
	}
	return now, earlier
}

// keySubjectPrefix distinguishes the subject key/ACCOUNT/ID from the subject ACCOUNT/alias/NAME.
const keySubjectPrefix = "key/"

func accountOf(s keyengine.Subject) string {
	account, _, _ := strings.Cut(strings.TrimPrefix(string(s), keySubjectPrefix), "/")
	return account
}

// transitions returns the API operations that caused e, the next log record to undo for a stale read. They
// include a ReplicateKey or UpdatePrimaryRegion that e advances without naming it, as when e applies a
// message from another Region. settled is true if DescribeKey has already reported one of those two as
// complete, so that e may no longer be hidden.
func (r *rewinder) transitions(e *journal.Entry) (causes []string, stable bool) {
	causes = slices.Clone(e.Operations)
	for _, key := range e.MultiRegionKeys() {
		cause := r.multiRegionOperation(e, key.Ref)
		if cause == "" {
			continue
		}
		if !slices.Contains(causes, cause) {
			causes = append(causes, cause)
		}
		stable = stable || key.Stable.Load()
	}
	return causes, stable
}

// multiRegionOperation compares a multi-Region key before and after e, the next log record to undo. It returns
// "ReplicateKey" if e is a step in creating the replica, "UpdatePrimaryRegion" if it is a step in moving the
// primary, and "" otherwise.
func (r *rewinder) multiRegionOperation(e *journal.Entry, ref keyengine.Ref) string {
	earlier := rows.NewOverlay(r.rows)
	e.Undo(earlier)
	before, existed := keyengine.NewView(earlier, r.live.Place).Family(ref)
	after, exists := keyengine.NewView(r.rows, r.live.Place).Family(ref)
	switch {
	case !exists || !after.Live(): // deleted
		return ""
	case !existed && slices.Contains(e.Operations, "CreateKey") && after.Record.Primary == r.live.Place.Region:
		return "" // a new primary key, not a replica
	case !existed || !before.Live() || before.State == family.Creating: // new, re-created or still being created
		return "ReplicateKey"
	case before.Updating || after.Updating || before.Record.Primary != after.Record.Primary:
		return "UpdatePrimaryRegion"
	}
	return ""
}

// A trial is the result of running a request on one state without side effects.
type trial struct {
	out     any
	err     error
	summary string // equal for responses that differ only in random data
}

// try runs the request on the rewinder's current state.
func (r *rewinder) try(ctx context.Context) (t trial) {
	t.out, t.err = r.run(ctx, noGenerator{}, r.op, r.call, r.in)
	var compared any
	switch {
	case errors.Is(t.err, errNotExecuted):
	case t.err != nil:
		compared = t.err.Error()
	case r.op.Kind == kmsapi.DataPlane:
		var ids []*string
		for _, field := range [...]string{"KeyId", "SourceKeyId", "KeyMaterialId", "DestinationKeyMaterialId"} {
			ids = append(ids, kmsapi.Member[*string](t.out, field))
		}
		compared = ids
	default:
		compared = t.out
	}
	summary, _ := json.Marshal(compared) // API responses always encode
	t.summary = string(summary)
	return t
}

// differs reports whether past is a stale response that the client may receive instead of current.
// A write never takes effect on an earlier state, so it can only be rejected there, and only with
// the errors that AWS documents for eventual consistency. InvalidCiphertextException is never a stale
// response: applications treat it as corruption, and AWS encrypts with new key material only once
// that material can decrypt everywhere.
func (r *rewinder) differs(past, current trial) bool {
	apiErr, rejected := errors.AsType[*kmsapi.Error](past.err)
	switch {
	case past.summary == current.summary:
		return false
	case r.op.Mutating():
		return hasErrorCode(past.err, kmsapi.NotFoundException) ||
			hasErrorCode(past.err, kmsapi.KMSInvalidStateException) ||
			hasErrorCode(past.err, kmsapi.DisabledException)
	case rejected:
		return apiErr.StatusCode() < 500 && apiErr.Code != kmsapi.InvalidCiphertextException
	}
	return past.err == nil || errors.Is(past.err, errNotExecuted)
}
