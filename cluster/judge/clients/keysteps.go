package clients

import (
	"cmp"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/judge/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file derives the steps of a key's state and description from the requests.

func (a *analysis) addKeyObjects(m *member) {
	f := m.family
	m.object = a.newObject(object{
		name:     m.String(),
		property: "the description",
		initial:  m.initialValue(),
		key:      m,
		gaps:     m.gaps,
	})
	keys := a.collection(collectionID{kind: "keys", region: m.region, account: f.owner})
	keys.include(f.id, m.object)
	keys.absent = func(s step) step { return s.needing(missing) }
}

// initialValue returns the value that the key's registers have when the history begins.
func (m *member) initialValue() string {
	if m.family.creation != nil {
		return unset
	}
	return anyValue
}

// successStates returns the key states that explain a successful response.
func successStates(r *request) states {
	if r.Operation == "DescribeKey" {
		return statesNamed(r.Answer.State)
	}
	return accepting(r.Operation)
}

// addKeySteps adds r as a step to the history of the key that it names, and of any other keys that it
// shows. A key is modeled as its key state and its description. The step says which states explain the
// response (needing), which description it shows or sets (reading, writing), and how the state changes:
// by a rule that depends on the old state (effect), or to the state that the response names (becomes).
func (a *analysis) addKeySteps(r *request) {
	if r.ok() {
		a.addListedKeys(r)
	}
	m := r.key
	if m == nil {
		return
	}
	s := stepOf(r)
	namesOtherRegion := r.Ask.ToRegion != r.Region && r.Ask.ToRegion != ""
	switch {
	case r.Outcome == history.Fault: // an API error
		a.addError(r, m)
		return
	case r.Operation == "CreateKey":
		s = s.needing(missing).writing(r.Ask.Description)
		s.becomes = statesNamed(r.Answer.State)
		m.births = append(m.births, s) // the key's first policy and tags are derived from these
		m.object.add(s)
		return
	case !r.ok() && !r.mayWrite(): // a read or dry run without a response
		return
	case r.Operation == "DescribeKey":
		s = s.reading(is(r.Answer.Description))
	case r.Operation == "UpdateKeyDescription":
		s = s.writing(r.Ask.Description)
	case r.Operation == "ScheduleKeyDeletion" && r.Answer.State != "" && !anyOverlaps(m.gaps, s.interval):
		// No unrecorded write (gap) interferes, so the response gives the new state. The waiting period starts
		// now, which rules out the variant of PendingDeletion in which it started before the history.
		s.becomes = statesNamed(r.Answer.State) &^ scheduledEarlier
	case r.Operation == "UpdatePrimaryRegion" && m.family.multi && namesOtherRegion:
		// The old and the new primary may each pass through Updating once. The step is optional (it happens
		// at any later time, or never) for both, because no response has to observe that state.
		begins := step{req: r, interval: s.interval, effect: handOff, optional: true}
		m.object.add(begins)
		m.family.members[r.Ask.ToRegion].object.add(begins)
	}
	s.effect = a.effectOf(r)
	m.object.add(s.needing(successStates(r)))
}

func (a *analysis) effectOf(r *request) effect {
	switch r.Operation {
	case "EnableKey":
		return enable
	case "DisableKey":
		return disable
	case "ScheduleKeyDeletion":
		return schedule
	case "CancelKeyDeletion":
		return cancel
	case "ImportKeyMaterial":
		if a.importsLast(r) {
			return importLast
		}
		return importMaterial
	case "DeleteImportedKeyMaterial":
		if r.key.family.oneMaterial || (a.detailed && r.Ask.Material == "") || r.key.needs(r.Ask.Material, r) {
			return deleteCurrent
		}
		return deleteOther
	}
	return noEffect
}

// needs reports whether the key is known to be unusable without a material when r starts. That is so of
// any material that has been current, unless a restore or takeover has undone its rotation.
func (m *member) needs(material string, r *request) bool {
	since, wasCurrent := m.currentSince[material]
	return wasCurrent && since < r.Start && r.End < min(m.family.restored, m.family.guaranteedUntil)
}

// importsLast reports whether a single-Region key needs the material that r imports, and can lack no other.
func (a *analysis) importsLast(r *request) bool {
	f, material := r.key.family, r.Answer.Material
	if !a.detailed || f.multi || !f.complete || f.oneMaterial || !r.key.needs(material, r) {
		return false
	}
	mayErase := func(w *request) bool {
		erases := w.Operation == "DeleteImportedKeyMaterial" || w.Ask.ValidTo != 0
		return erases && w.Start <= r.End && w.Answer.Material != material
	}
	return !slices.ContainsFunc(f.writes["DeleteImportedKeyMaterial"], mayErase) &&
		!slices.ContainsFunc(f.writes["ImportKeyMaterial"], mayErase)
}

// addListedKeys adds the steps of the keys that r shows besides the one that it is about.
func (a *analysis) addListedKeys(r *request) {
	if r.Operation == "ReEncrypt" && (r.Answer.Source != "" || a.isSymmetric(r)) {
		if source := a.sourceKey(r); source != nil {
			source.object.add(stepOf(r).needing(usable))
		}
	}
	for _, name := range sortedKeys(r.Answer.Aliases) {
		a.member(r.account(), r.Region, r.Answer.Aliases[name]).object.add(stepOf(r).needing(live))
	}
	if r.Operation != "ListKeys" || !a.detailed {
		return
	}
	if r.Ask.Filtered {
		r.skip("the list may hold the keys of other accounts")
		return
	}
	for _, id := range r.Answer.Keys {
		a.member(r.account(), r.Region, id).object.add(stepOf(r).needing(live))
	}
	a.collection(collectionID{kind: "keys", region: r.Region, account: r.account()}).addList(r, r.Answer.Keys)
}

// addError adds what the error of r shows about the state of key m.
func (a *analysis) addError(r *request, m *member) {
	need := m.errorStates(r)
	if need == missing && !a.isConclusiveNotFound(r, m) {
		return
	}
	if need == 0 {
		r.skip(r.Code + " does not show the state of a key")
		return
	}
	m.object.add(stepOf(r).needing(need))
	if need == missing && a.detailed && r.strong() && r.End < m.family.guaranteedUntil { // aliases go with their key
		a.aliasesOf(m.family.owner, m).addOmissionOfAll(r)
	}
}

// addReEncryptError adds a ReEncrypt that failed because of the state of a key. The error does not say
// which of its two keys that is, so it counts against one only if the other cannot have caused it.
func (a *analysis) addReEncryptError(r *request) {
	aboutState := r.Code == kmsapi.DisabledException || r.Code == kmsapi.KMSInvalidStateException
	if r.Operation != "ReEncrypt" || !aboutState || r.Ask.DryRun || !a.isSymmetric(r) {
		return
	}
	account, local := r.scope()
	origin := a.origins[r.Ask.Blob].key
	if origin == nil || !local {
		return
	}
	source, destination := origin.family.members[r.Region], a.known(account, r.Region, r.Ask.Key)
	mayCause := func(m *member) bool { return m.mayBe(m.errorStates(r), interval{r.floor, r.End}) }
	switch {
	case source == nil || destination == nil:
	case !mayCause(source):
		a.addError(r, destination)
	case !mayCause(destination):
		a.addError(r, source)
	}
}

// isConclusiveNotFound reports whether the NotFoundException of r means that key m does not exist.
func (a *analysis) isConclusiveNotFound(r *request, m *member) bool {
	switch r.Operation {
	case "RevokeGrant", "RetireGrant", "UpdateAlias", "UpdatePrimaryRegion":
		r.skip("NotFoundException may concern one of several resources")
		return false
	}
	switch {
	case r.Ask.PolicyName != "" || (r.Operation == "GetKeyPolicy" && !a.detailed):
		r.skip("NotFoundException may concern one of several resources")
	case !a.namesAreExact(m):
		r.skip(ambiguousName)
	case a.mayRejectName(r):
		r.skip("only a server in drop-in mode accepts a chosen key ID")
	default:
		return true
	}
	return false
}

// namesAreExact reports whether each request that seems to name key m did name it.
func (a *analysis) namesAreExact(m *member) bool {
	return a.detailed || (!a.anyClient && len(a.users[m.family.id]) <= 1)
}

// mayRejectName reports whether r named its key by a chosen ID, which the server may not accept.
func (a *analysis) mayRejectName(r *request) bool {
	return !a.acceptsChosenIDs && a.isChosen(r.keyName())
}

const ambiguousName = "a recording of an earlier release does not say which Region and account a request named"

// errorStates returns the key states that explain the error of r, or 0 if it shows nothing.
func (m *member) errorStates(r *request) states {
	accepted := accepting(r.Operation)
	switch r.Code {
	case kmsapi.NotFoundException:
		return missing
	case kmsapi.DisabledException:
		if r.Operation == "UpdatePrimaryRegion" { // the replica may be the disabled one
			return live
		}
		return disabled
	case kmsapi.KMSInvalidStateException:
		return m.invalidStates(r)
	case kmsapi.DryRunOperationException, kmsapi.KMSInvalidSignatureException, kmsapi.KMSInvalidMacException,
		kmsapi.AlreadyExistsException, kmsapi.ConflictException:
		return accepted
	case kmsapi.InvalidKeyUsageException, kmsapi.LimitExceededException, kmsapi.IncorrectKeyMaterialException:
		return live
	case kmsapi.UnsupportedOperationException:
		return onlyIf(changesShared(r.Operation), live)
	}
	return 0
}

// invalidStates returns the key states that explain a KMSInvalidStateException. Some of its causes
// do not show in the key state.
func (m *member) invalidStates(r *request) states {
	f := m.family
	rejected := live &^ accepting(r.Operation)
	mayBeSuspended := r.mutating && r.End >= f.suspendable
	mayLackMaterial := r.End >= min(f.restored, f.mayLoseMaterial)
	if f.mayBeInStore || mayBeSuspended || mayLackMaterial || rejected == 0 {
		return live
	}
	switch r.Operation {
	case "UpdatePrimaryRegion", "ImportKeyMaterial": // the role, the replica or pending material
		return live
	case "RotateKeyOnDemand": // no material is pending
		return rejected | onlyIf(f.mayImport, live)
	case "EnableKeyRotation", "DisableKeyRotation": // the role is being handed off
		return rejected | updating
	case "EnableKey":
		return rejected | onlyIf(m.mayBeIncomplete || (f.mayImport && !f.complete), disabled)
	}
	return rejected
}

// addReplications adds a step to the history of replica m for each ReplicateKey that may have created it.
//
// Creation is asynchronous: the replica arrives after the request starts, and before the end of its
// witness, the first later response that shows the replica. If it is not certain that this request created
// what the witness shows, the step is optional: it happens at any later time, or never.
func (a *analysis) addReplications(m *member) {
	// Session tokens order the steps by their position in the Region's log. The token of a ReplicateKey refers
	// to the primary's log instead of the replica's, so its steps get the witness's token, or this invalid one.
	const noPosition = "none"
	requests := m.replications()
	if len(requests) == 0 {
		return
	}
	// From the first restore, forced promotion or fence on, a replica may be lost or replaced.
	guaranteedUntil := m.family.guaranteedUntil
	showsReplica := func(s *step) bool { return s.need&missing == 0 } // an absent key cannot explain s
	witnesses := m.witnesses(showsReplica)
	requestsPerWitness := map[*step]int{} // a shared witness does not say which request created the replica
	for _, r := range requests {
		if r.ok() {
			requestsPerWitness[witnesses.after(r.End)]++
		}
	}
	for _, r := range requests {
		if r.ok() && r.End < guaranteedUntil { // ReplicateKey succeeds only if the Region has no replica
			wasAbsent := stepOf(r).needing(missing)
			wasAbsent.position = noPosition
			m.object.add(wasAbsent)
		}
		creation := stepOf(r).writing(r.Ask.Description)
		creation.effect = replicate // changes the key state to Creating
		witness := witnesses.after(r.End)
		hasOwnWitness := r.ok() && witness != nil && requestsPerWitness[witness] == 1
		if hasOwnWitness && witness.end < guaranteedUntil {
			creation.need = missing // the replica does not exist until this step
			creation.end = witness.end
			creation.position = cmp.Or(witness.req.Session, noPosition)
		} else {
			creation.optional = true
		}
		// The primary asks the replica's Region for consent, but goes ahead if that does not respond in time. The
		// Region can then decline to create the replica later; m.refusable is the earliest time for that.
		if creation.optional && a.mayBeUnanswered(r) {
			m.refusable = min(m.refusable, r.Start)
		}
		m.births = append(m.births, creation) // the replica's first policy and tags are derived from these
		m.object.add(creation)
	}
}

// mayBeUnanswered reports whether ReplicateKey or UpdatePrimaryRegion may have gone ahead without the
// consent of the other Region, which can then decline later.
func (a *analysis) mayBeUnanswered(r *request) bool {
	const consentTimeout = 900 * time.Millisecond
	return !r.ok() || anyOverlaps(a.faults, r.interval()) || time.Duration(r.End-r.Start) > consentTimeout
}

// witnessList holds linearizable steps by start, each replaced by the one that ends first among it and
// the later ones.
type witnessList struct {
	starts []int64
	first  []*step
}

// witnesses returns the linearizable responses from the member's own Region that satisfy shows.
func (m *member) witnesses(shows func(*step) bool) witnessList {
	var w witnessList
	for _, s := range m.object.steps {
		if s.need != 0 && s.strong() && s.req.Region == m.region && shows(s) {
			w.first = append(w.first, s)
		}
	}
	slices.SortStableFunc(w.first, func(a, b *step) int { return cmp.Compare(a.start, b.start) })
	for _, s := range w.first {
		w.starts = append(w.starts, s.start)
	}
	for i := len(w.first) - 2; i >= 0; i-- {
		if w.first[i+1].end < w.first[i].end {
			w.first[i] = w.first[i+1]
		}
	}
	return w
}

// after returns the witness that ends first among those that start after t, or nil.
func (w witnessList) after(t int64) *step {
	i := countWhile(w.starts, func(start int64) bool { return start <= t })
	if i == len(w.starts) {
		return nil
	}
	return w.first[i]
}
