package clients

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/keystate"
)

// A family is one key in all Regions that can have it.
//
// Its kind never changes. Everything else that limits how the key can change without a request is a register, or the
// time from which something is possible. A request therefore cannot weaken the check of an earlier one.
type family struct {
	familyID
	multi    bool
	members  map[string]*member    // by Region
	requests []*request            // in order of completion
	writes   map[string][]*request // those that may have taken effect, by operation

	creation  *request // nil unless exactly one CreateKey of the history returned the key
	start     *request // the primary's starting state, if that takes the place of the creation
	described *request // the first response that shows its whole kind, or nil

	imported, mayImport bool // the origin is EXTERNAL, or may be
	mayBeInStore        bool // a custom key store can make the key unavailable
	symmetric           bool // a response has named its material, which only a symmetric key does

	knownUntil        int64 // until when the history has the origin and every later write
	importsKnownUntil int64 // until when imports is valid
	guaranteedUntil   int64 // from when a restore or takeover suspends the multi-Region guarantees
	restored          int64 // from when a restore may have lost key material
	suspendable       int64 // from when a Region may reject changes until it has recovered the key
	firstHandoff      int64 // the start of the first UpdatePrimaryRegion

	gaps       []interval     // of the shared properties
	quietMarks []history.Mark // the marks that cover all earlier writes to the key

	primaryPeriods map[string]interval // by Region, when it was surely the primary; nil if the key has an origin

	primary, rotation, period *object
	materials                 []materialRead
	imports                   []*importedMaterial
	schedules                 []rotationSchedule
}

type familyID struct {
	owner, id string
	region    string // empty for a multi-Region key
}

// A member is a family's key in one Region.
type member struct {
	family  *family
	region  string
	start   *request // its part of the family's start, or nil
	initial states
	object  *object
	gaps    []interval

	policy         *object
	deletion       *timeline[*deadline]
	creations      []step     // the requests that give the key its first policy and tags
	grantCreations []*request // the CreateGrant requests that may have taken effect, after the starting grants
	// uncertainGrants holds those whose outcome is unknown.
	uncertainGrants []*request

	currentSince map[string]int64 // by material ID, when the first response that shows it as current ended

	firstSeen      int64 // the end of the first successful request for the key in this Region
	deletionDue    int64 // from when a scheduled deletion may have taken effect
	deletable      int64 // from when the key may have been deleted, also by a restore or takeover
	rejectableFrom int64 // from when its Region may have declined to create it
	recoveries     regionReturns
	// lacksMaterialFrom is from when its deletion may have been canceled before it received its key material.
	lacksMaterialFrom int64
	neverExists       bool // its ID was generated for a key in another account or Region, or before a reset
	createdOnce       bool // it is a replica that only one request of the history can have created
}

func (m *member) String() string { return "key " + m.family.id + " in " + m.region }

// unseenHandoffs reports whether the key can become Updating by time t without a request of the history. The state
// PendingImport hides a handoff, so a replica that lacks the material of a rotation can show the same handoff twice.
func (f *family) unseenHandoffs(t int64) bool {
	mayResume := f.firstHandoff <= t && f.mayBeSuspended(t) // a Region that returns may still be in a handoff
	return f.multi && (t >= f.knownUntil || f.mayNeedSeveral(t) || mayResume)
}

// mayBeSuspended reports whether, at time t, a Region may have stopped changing the key to recover from a restore
// or a takeover.
func (f *family) mayBeSuspended(t int64) bool { return t >= min(f.suspendable, f.guaranteedUntil) }

// A directory knows the key IDs and alias names that occur in a history.
type directory struct {
	multi    map[string]bool     // by key ID
	creators map[string][]string // accounts, by key ID
	users    map[string][]string // accounts, by key ID or alias name
	shown    map[string]bool     // the key IDs in responses
	meanings map[string][]string // caches [directory.keyIDs]

	acceptsChosenIDs bool // a request has succeeded with an ID that is not its key's own
}

// newDirectory indexes the key IDs and alias names in requests and their responses: which
// accounts used each name and created each key, which keys are multi-Region, and which IDs a response has
// shown. The analysis uses this to decide which key a request means.
func newDirectory(requests []*request) directory {
	d := directory{
		multi:    map[string]bool{},
		creators: map[string][]string{},
		users:    map[string][]string{},
		shown:    map[string]bool{},
		meanings: map[string][]string{},
	}
	addAccount := func(byName map[string][]string, name, account string) {
		if name != "" && !slices.Contains(byName[name], account) {
			byName[name] = append(byName[name], account)
		}
	}
	for _, r := range requests {
		for _, name := range []string{r.Request.Key, r.Request.Target, r.Request.Alias, r.Response.Key} {
			addAccount(d.users, name, r.account())
		}
		if r.Response.MultiRegion {
			d.multi[r.Response.Key] = true
		}
		if r.Operation == "CreateKey" {
			addAccount(d.creators, r.Response.Key, r.account())
		}
		d.shown[r.Response.Key] = true
		for _, id := range r.Response.Keys {
			d.shown[id] = true
		}
		for _, id := range r.Response.Aliases { // maps each alias to its key ID
			d.shown[id] = true
		}
	}
	// A client may choose a key's ID, from which the server derives one in AWS's format. Only some servers then
	// accept the chosen ID as a name for the key, which one successful request proves.
	d.acceptsChosenIDs = slices.ContainsFunc(requests, func(r *request) bool {
		return r.ok() && d.isChosen(r.keyName())
	})
	return d
}

// keyIDs returns the IDs of the keys that a name may stand for. A client that chose an ID in another
// format than AWS's can still name the key by it, although the key has an ID that is derived from it. That
// ID depends on whether the key is multi-Region, so one name can stand for two keys.
func (d *directory) keyIDs(name string) []string {
	ids, ok := d.meanings[name]
	if ok || name == "" {
		return ids
	}
	if d.shown[name] {
		ids = append(ids, name)
	}
	for _, multi := range []bool{false, true} {
		derived := customkey.ID(name, multi)
		if derived != name && (d.shown[derived] || len(d.users[derived]) > 0) {
			ids = append(ids, derived)
		}
	}
	d.meanings[name] = ids
	return ids
}

// canonical returns the ID of the key that a request named. See [analysis.withPossibleKeys] for a name
// that stands for several.
func (d *directory) canonical(name string) string {
	if ids := d.keyIDs(name); len(ids) > 0 {
		return ids[0]
	}
	return name
}

// isChosen reports whether name stands for a key with another ID.
func (d *directory) isChosen(name string) bool { return d.canonical(name) != name }

// member returns the key with the given ID in an account and Region.
func (a *analysis) member(account, region, name string) *member {
	id := a.canonical(name)
	if creators := a.creators[id]; !a.detailed && len(creators) < 2 {
		account = "" // the request may have named the owner in an ARN
	}
	key := familyID{owner: account, id: id, region: region}
	multi := strings.HasPrefix(id, "mrk-") || a.multi[id]
	if multi {
		key.region = ""
	}
	f := a.familyByID[key]
	if f == nil {
		f = &family{familyID: key, multi: multi, members: map[string]*member{}, writes: map[string][]*request{}}
		a.familyByID[key] = f
		a.families = append(a.families, f)
	}
	return a.memberIn(f, region)
}

func (a *analysis) memberIn(f *family, region string) *member {
	m := f.members[region]
	if m == nil {
		m = &member{family: f, region: region, currentSince: map[string]int64{}, firstSeen: never}
		f.members[region] = m
		a.members = append(a.members, m)
	}
	return m
}

// assess derives the family's properties from its requests and the history's marks.
func (a *analysis) assess(f *family) {
	creations := slices.DeleteFunc(slices.Clone(f.writes["CreateKey"]), func(r *request) bool { return !r.ok() })
	unrelated := f.multi && (len(creations) > 1 || f.hasUnlinkedPrimaries()) // clients chose one ID for several keys
	existed := a.findStart(f)
	if len(creations) == 1 && !unrelated && !existed {
		f.creation = creations[0]
	}
	f.knownUntil = always
	if f.origin() != nil {
		f.knownUntil = never
	}
	a.findGaps(f)
	if unrelated {
		f.gaps = []interval{{always, never}}
		f.guaranteedUntil = always
	}
	f.firstHandoff = firstStart(f.writes["UpdatePrimaryRegion"])
	a.findKind(f)
	a.findImports(f)
	f.findRotationSchedules()
	for _, quiet := range a.quietMarks {
		wait := interval{quiet.Since, quiet.At}
		disturbs := func(r *request) bool { return r.mayWrite() && wait.overlaps(r.interval()) }
		if !unrelated && !slices.ContainsFunc(f.requests, disturbs) {
			f.quietMarks = append(f.quietMarks, quiet)
		}
	}
	for _, m := range f.members {
		a.assessMember(m)
	}
}

// hasUnlinkedPrimaries reports whether two Regions show themselves as the primary, although no request or
// response links them, even through other Regions. They may then have unrelated keys with one chosen ID.
func (f *family) hasUnlinkedPrimaries() bool {
	parent := map[string]string{} // a union-find forest of Regions
	root := func(region string) string {
		for parent[region] != "" {
			region = parent[region]
		}
		return region
	}
	link := func(region, other string) {
		if other != "" && root(region) != root(other) {
			parent[root(other)] = root(region)
		}
	}
	primaries := map[string]bool{}
	for _, r := range f.requests {
		if r.Outcome == history.Rejected {
			continue
		}
		link(r.Region, r.Request.ToRegion)
		link(r.Region, r.Response.Primary)
		for _, replica := range r.Response.Replicas {
			link(r.Region, replica)
		}
		if r.Response.Primary == r.Region {
			primaries[r.Region] = true
		}
	}
	groups := map[string]bool{}
	for region := range primaries {
		groups[root(region)] = true
	}
	return len(groups) > 1
}

// findGaps finds the key's gaps: the intervals in which it may have changed without a recorded request,
// because of a write that bypassed the recorder, a restore, or a takeover (a forced promotion or fence).
// f.gaps covers the properties that the Regions share, and each member's gaps cover the key in one Region.
// findGaps also sets the times from which restores and takeovers weaken the key's guarantees.
func (a *analysis) findGaps(f *family) {
	f.guaranteedUntil = never
	f.restored = never
	f.suspendable = never
	for _, mark := range slices.Concat(a.bypassed[""], a.bypassed[f.id]) { // "" stands for any key
		a.addBypass(f, mark)
	}
	for _, mark := range a.restores {
		a.addRestore(f, mark)
	}
	for _, mark := range a.takeovers {
		existed := f.creation == nil || f.creation.Start <= mark.Until
		if f.multi && existed && (mark.Key == "" || mark.Key == f.id) {
			f.guaranteedUntil = min(f.guaranteedUntil, mark.At)
			f.gaps = append(f.gaps, a.untilQuiet(mark))
		}
	}
	if f.multi && a.anyClient { // a gateway recording of an earlier release, which has no marks for takeovers
		f.gaps = append(f.gaps, interval{always, never})
	}
	for _, m := range f.members {
		m.gaps = merged(m.gaps)
		if !f.multi { // m is the only member
			f.gaps = m.gaps
		}
	}
	f.gaps = merged(f.gaps)
}

// firstGap returns the start of the first gap of the shared properties.
func (f *family) firstGap() int64 {
	if len(f.gaps) == 0 {
		return never
	}
	return f.gaps[0].start
}

// addBypass adds the gaps for a write that bypassed the recorder. An empty Place or Operation in mark
// stands for any. The gap of a replicated change lasts until the Regions are known to have converged.
func (a *analysis) addBypass(f *family, mark history.Mark) {
	if !f.multi && mark.Place != "" && mark.Place != f.region {
		return
	}
	createdLater := f.creation != nil && f.creation.Start > mark.Until && !f.creation.Request.Chosen
	if mark.Kind == history.KindGap && createdLater {
		return
	}
	f.knownUntil = min(f.knownUntil, mark.At, a.bypassGap(mark).start)
	createsReplica := mark.Operation == "ReplicateKey" || mark.Operation == ""
	for _, m := range f.members {
		if f.multi && createsReplica {
			m.gaps = append(m.gaps, a.replicationGap(m, mark))
		} else if mark.Place == "" || mark.Place == m.region {
			m.gaps = append(m.gaps, a.bypassGap(mark))
		}
	}
	if f.multi && (mark.Operation == "" || operationNamed(mark.Operation).changes(sharedProperties)) {
		f.gaps = append(f.gaps, a.untilQuiet(mark))
	}
}

// replicationGap returns when unrecorded writes, which may include a ReplicateKey, can change key m. After a gap
// between the parts of a recording, a response that shows the key in its Region rules out a later arrival.
func (a *analysis) replicationGap(m *member, mark history.Mark) interval {
	gap := a.untilQuiet(mark)
	if mark.Kind != history.KindGap {
		return gap
	}
	i := slices.IndexFunc(m.family.requests, func(r *request) bool {
		return r.key == m && r.ok() && r.strong() && r.Start > mark.Until && r.Response.State != keystate.Creating
	})
	if i >= 0 {
		gap.end = min(gap.end, m.family.requests[i].End)
	}
	return gap
}

// addRestore relaxes the checks of key f for a restore, in which the Region mark.Place (any, if empty)
// lost writes at some time from mark.At to mark.Until. It adds gaps, the intervals in which the key may
// change without a recorded request: one for the properties that a multi-Region key shares, and one for the
// key in the restored Region.
func (a *analysis) addRestore(f *family, mark history.Mark) {
	// From the restore on, a multi-Region key may reject changes until the Region has recovered it from its
	// peers. Even a new replica is suspended like that if its primary does not know of the restore yet.
	if f.multi {
		f.suspendable = min(f.suspendable, mark.At)
	}
	createdLater := f.creation != nil && f.creation.Start > mark.Until
	if createdLater {
		return
	}
	if f.multi { // recovery can change the shared properties until the Regions are known to have converged
		f.gaps = append(f.gaps, a.untilQuiet(mark))
		f.guaranteedUntil = min(f.guaranteedUntil, mark.At) // the multi-Region guarantees end here
		f.noteLostWrites(mark.At)
	}
	if mark.Until == 0 { // the restore preceded the history, at whose start the key's state is unknown anyway
		return
	}
	for _, m := range f.members { // the key in each Region
		if mark.Place == "" || mark.Place == m.region {
			m.gaps = append(m.gaps, a.restoreGap(m, mark))
			f.noteLostWrites(mark.At)
		}
	}
}

// noteLostWrites records that a restore at time t may have undone writes to the key. The history then no
// longer explains its whole state, and the key may lack key material from t on.
func (f *family) noteLostWrites(t int64) {
	f.restored = min(f.restored, t)
	f.knownUntil = min(f.knownUntil, t)
}

// restoreGap returns the interval in which the restore of its Region may change key m.
//
// That is usually the restore itself. But if a replica was deleted and re-created since the backup, recovery
// replaces the restored one with the new one, at any time until the Regions have converged.
func (a *analysis) restoreGap(m *member, mark history.Mark) interval {
	f := m.family
	mayHaveUnseenDeletion := f.creation == nil || len(m.gaps) > 0 // before the history, or unrecorded
	mayBeReplaced := mayHaveUnseenDeletion || len(m.writesIn("ScheduleKeyDeletion")) > 0
	if f.multi && mayBeReplaced {
		return a.untilQuiet(mark)
	}
	return intervalOf(mark)
}

// bypassGap returns when an unrecorded write may have been observed for the first time in its Region.
// The responses before the first one whose session token covers it cannot have seen it, and later
// requests must.
func (a *analysis) bypassGap(mark history.Mark) interval {
	log, seq, ok := history.ParseSessionToken(mark.Position)
	seen := a.positions[log]
	i := countWhile(seen, func(p position) bool { return p.seq < seq })
	if !ok || i == len(seen) || seen[i].end > mark.Until {
		return intervalOf(mark)
	}
	return interval{seen[i].end, seen[i].end}
}

func firstStart(requests []*request) int64 {
	first := never
	for _, r := range requests {
		first = min(first, r.Start)
	}
	return first
}

// writesIn returns the family's writes of one operation that were sent to the member's Region.
func (m *member) writesIn(operation string) []*request {
	return slices.DeleteFunc(slices.Clone(m.family.writes[operation]), func(r *request) bool { return r.key != m })
}

// replications returns the ReplicateKey requests that may have created the member.
func (m *member) replications() []*request {
	all := slices.Clone(m.family.writes["ReplicateKey"])
	return slices.DeleteFunc(all, func(r *request) bool { return r.Request.ToRegion != m.region })
}

// assessMember derives what the checkers must allow for a key in one Region: its states at the start of
// the history, and the changes that it can undergo without a request.
func (a *analysis) assessMember(m *member) {
	f := m.family
	m.initial = absent
	if f.creation == nil { // the key may be older than the history
		m.initial = anyState &^ onlyIf(!f.multi, creating|updating|awaitingReplicas)
	}
	m.createdOnce = f.creation != nil && f.creation.Region != m.region && len(m.replications()) == 1
	m.lacksMaterialFrom = never
	if f.multi {
		m.lacksMaterialFrom = f.knownUntil
	}
	if len(m.replications()) > 0 {
		m.lacksMaterialFrom = min(m.lacksMaterialFrom, firstStart(m.writesIn("CancelKeyDeletion")))
	}
	a.findDeletionDates(m)
	m.rejectableFrom = never
	a.findReturns(m)
	m.grantCreations = append(m.startingGrants(), m.writesIn("CreateGrant")...)
	m.uncertainGrants = slices.DeleteFunc(m.writesIn("CreateGrant"), (*request).ok)
}
