package effects

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// This file checks the second half of ReplicateKey and UpdatePrimaryRegion, which another Region executes, perhaps long
// after the response. That Region may refuse, but only with a cause that the logs show. The reason that it logs is its
// own claim, and counts for nothing.
//
// The request and its outcome are in different logs. So the replays collect both, and they are compared at the end.

// exchanges holds what the logs show of the requests between Regions.
type exchanges struct {
	replicas map[replicaID]*family.Init // the settings that ReplicateKey asked for
	proposed map[handoffID]time.Time
	declined map[handoffID]bool

	requested   map[handoffID]time.Time // when the client began its request, if it was recorded
	deniedSince map[memberID]uint64     // the record since which the key's policy certainly denies a move to it

	obstacles map[memberID]time.Time      // the last time so far at which the key could not become the primary
	deleted   map[memberID]family.Version // the last incarnation that was deleted or refused
	recovered map[string]bool             // the Regions that have lost log records
	takenOver map[keyengine.Ref]bool      // the keys that an operator has fenced or promoted

	outcomes []outcome
}

// A memberID identifies a key in a Region.
type memberID struct {
	keyengine.Ref
	region string
}

type replicaID struct {
	memberID
	incarnation family.Version
}

type handoffID struct {
	target  memberID
	attempt uint32
}

// An outcome is an event that ends a request between Regions.
type outcome struct {
	replay *replay
	record *Record
	what   string
	check  func() error // needs the replays of all Regions
}

func newExchanges() exchanges {
	return exchanges{
		replicas:    map[replicaID]*family.Init{},
		proposed:    map[handoffID]time.Time{},
		declined:    map[handoffID]bool{},
		requested:   map[handoffID]time.Time{},
		deniedSince: map[memberID]uint64{},
		obstacles:   map[memberID]time.Time{},
		deleted:     map[memberID]family.Version{},
		recovered:   map[string]bool{},
		takenOver:   map[keyengine.Ref]bool{},
	}
}

func (c *checker) checkOutcomes() {
	for _, o := range c.outcomes {
		if err := o.check(); err != nil {
			o.replay.report("replication", o.record.Applied, "log record %d %s, but %v", o.record.Seq, o.what, err)
		}
	}
}

// mayHaveLostHistory reports whether any Region was recovered, or the key taken over.
func (c *checker) mayHaveLostHistory(ref keyengine.Ref) bool {
	return len(c.recovered) > 0 || c.takenOver[ref]
}

// noteNewKey notes the creation of a key, whose entry in the key record is m. A replica must have the settings that
// arrived with that record, and those that the primary's Region logged.
func (r *replay) noteNewKey(record *Record, e keyengine.KeyCreated, m family.Member) {
	id := replicaID{memberID{keyengine.Ref{Account: e.Account, KeyID: e.KeyID}, r.place.Region}, m.Inc}
	check := func() error {
		requested := r.replicas[id]
		if m.Init == nil && r.mayHaveLostHistory(id.Ref) { // the replica returns
			requested = nil
		}
		return cmp.Or(
			checkNewReplica(m.Init, e.Key), checkNewReplica(requested, e.Key), checkLockout(requested, id.memberID),
		)
	}
	r.outcomes = append(r.outcomes, outcome{r, record, "creates a replica of key " + e.KeyID, check})
}

// noteObstacle notes whether a key, which record is about to change, has a cause to refuse the primary role.
func (r *replay) noteObstacle(record *Record, ref keyengine.Ref) {
	if !arn.IsMultiRegion(ref.KeyID) {
		return
	}
	id := memberID{ref, r.place.Region}
	stored, _ := keyengine.NewView(&r.state, r.place).Inspect(ref)
	usable := stored.Key != nil && stored.Local.State == family.Enabled && stored.Local.Complete
	if !usable || mayDeny(stored.Key.Policy, "UpdatePrimaryRegion", id) {
		r.obstacles[id] = record.Applied
	}
}

// noteExchange notes what an event, which made transition t, shows of a request between Regions.
func (r *replay) noteExchange(record *Record, t transition, e keyengine.FamilyEvent) {
	self := memberID{e.Ref, t.region}
	if t.after.State == family.Deleted {
		r.deleted[self] = t.after.Inc
	}
	switch t.operation {
	case keyengine.FenceLost{}.Operation(), keyengine.ForcePromote{}.Operation():
		r.takenOver[e.Ref] = true
	case "ReplicateKey":
		for _, m := range t.after.Record.Members {
			if m.Inc != memberIn(t.before, m.Region).Inc {
				r.replicas[replicaID{memberID{e.Ref, m.Region}, m.Inc}] = m.Init
			}
		}
	}

	switch event := e.Event.(type) {
	case family.HandoffBegun:
		if h := t.after.Record.Handoff; h != nil {
			id := handoffID{memberID{e.Ref, h.To}, h.Attempt}
			r.proposed[id] = cmp.Or(r.proposed[id], record.Applied)
		}
	case family.Frozen:
		r.noteConsent(record, t, handoffID{self, event.Attempt})
	case family.HandoffRefused:
		r.noteRejectedHandoff(record, t, handoffID{self, event.Attempt}, event.Reason)
	case family.HandoffAborted:
		r.noteAbortedHandoff(record, t, e.Ref, event.Reason)
	case family.KeyDisabled:
		r.noteDisabling(record, t, self)
	case family.ReplicaRefused:
		r.noteRejectedReplica(record, t, self, event.Reason)
	case family.Orphaned:
		if event.Reason != "" { // the refusal of a Region that holds material of the key
			r.noteRejectedReplica(record, t, self, event.Reason)
		}
	}
}

// needsCause adds an outcome that is correct only if hasCause returns true, or after a recovery. peer is the key in
// the other Region.
func (r *replay) needsCause(record *Record, action, reason string, peer memberID, hasCause func() bool) {
	check := func() error {
		recovery := r.recovered[r.place.Region] || r.recovered[peer.region] || r.takenOver[peer.Ref]
		return require(recovery || hasCause(), "no key state, policy, recovery or time limit explains that")
	}
	what := fmt.Sprintf("%s of key %s with the reason %q", action, peer.KeyID, reason)
	r.outcomes = append(r.outcomes, outcome{r, record, what, check})
}

// noteDisabling requires a key that is disabled without a request to return without its settings (rule R13).
func (r *replay) noteDisabling(record *Record, t transition, self memberID) {
	if t.operation == "DisableKey" {
		return
	}
	returns := t.before.State == family.Creating && t.after.Record.InitFor(t.region) == nil
	recovered := keyengine.NewView(&r.state, r.place).Life() > 1
	check := func() error { return require(returns && recovered, "no request or recovery explains that") }
	r.outcomes = append(r.outcomes, outcome{r, record, "disables key " + self.KeyID, check})
}

func (r *replay) noteRejectedReplica(record *Record, t transition, self memberID, reason string) {
	m := memberIn(t.after, t.region)
	atQuota := keyengine.NewView(&r.state, r.place).Keys(self.Account) >= keyengine.MaxKeysPerAccount
	r.needsCause(record, "refuses a replica", reason, memberID{self.Ref, t.after.Record.Primary}, func() bool {
		request := cmp.Or(r.replicas[replicaID{self, m.Inc}], m.Init, &family.Init{})
		locksOut := mayDeny(request.Policy, "PutKeyPolicy", self)
		return t.before.Live() || atQuota || locksOut || isUserOrRole(request.By)
	})
}

func (r *replay) noteRejectedHandoff(record *Record, t transition, id handoffID, reason string) {
	r.declined[id] = true
	lastObstacle, hadObstacle := r.obstacles[id.target]
	request := cmp.Or(t.before.Record.Handoff, &family.Handoff{})
	primary := memberID{id.target.Ref, t.before.Record.Primary}
	r.needsCause(record, "refuses to become the primary", reason, primary, func() bool {
		hasObstacle := lastObstacle.Equal(record.Applied) // whatever the other Region's clock shows
		sinceRequest := hadObstacle && !lastObstacle.Before(r.proposed[id])
		return hasObstacle || sinceRequest || isUserOrRole(request.By)
	})
}

func (r *replay) noteAbortedHandoff(record *Record, t transition, ref keyengine.Ref, reason string) {
	h := t.before.Record.Handoff
	if h == nil || t.now >= date(t.before.HandoffAt)+handoffLimit {
		return
	}
	target := memberID{ref, h.To}
	var report family.Status // the target's latest
	if i := slices.IndexFunc(t.before.Statuses, func(s family.Status) bool { return s.From == h.To }); i >= 0 {
		report = t.before.Statuses[i]
	}
	r.needsCause(record, "aborts a move", reason, target, func() bool {
		declined := report.Refused == h.Attempt
		deleted := report.State == family.Deleted
		if r.Logs[h.To] != nil { // which must confirm the report
			declined = declined && r.declined[handoffID{target, h.Attempt}]
			deleted = deleted && !r.deleted[target].Less(memberIn(t.before, h.To).Inc)
		}
		return declined || deleted
	})
}
