package clients

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/region/adminapi/storedkey"
)

// This file turns the stored states with which a recording starts and ends into linearizable reads. The checkers
// treat those like any others, but do not count them.

// withStoredReads returns requests and the reads that the stored states of h stand for, in order of completion.
func withStoredReads(h *history.History, requests []*request, started int64) []*request {
	if len(h.Stored) == 0 {
		return requests
	}
	all := withoutEarly(h, requests, started)
	used := usedKeys(h, requests)
	for i := range h.Stored {
		if state := &h.Stored[i]; used[state.Response.Key] {
			all = append(all, readsOf(state)...)
		}
	}
	slices.SortStableFunc(all, func(a, b *request) int { return cmp.Compare(a.End, b.End) })
	return all
}

// withoutEarly removes the requests that may have been served before the starting state was read at time started. They
// may even precede the recording, and so a write that it lacks. Each write leaves an uncertain copy.
func withoutEarly(h *history.History, requests []*request, started int64) []*request {
	if started == always {
		return slices.Clone(requests)
	}
	beganLater := map[string]bool{} // by invocation
	for _, entries := range [][]history.Entry{h.Entries, h.Injected} {
		for i := range entries {
			if e := &entries[i]; !e.Retry && e.Start > started {
				beganLater[e.Invocation] = true
			}
		}
	}

	var later []*request
	for _, r := range requests {
		retriesEarlier := r.Retry && !beganLater[r.Invocation]
		if r.Start > started && !retriesEarlier {
			later = append(later, r)
			continue
		}
		r.skip("the request or its first attempt may precede the starting state")
		if r.mayWrite() {
			later = append(later, r.uncertain())
		}
	}
	return later
}

// usedKeys returns the IDs of the stored keys that a request names, shows or should list. Checking the others
// would only take time.
func usedKeys(h *history.History, requests []*request) map[string]bool {
	type scope struct{ account, region string }
	named := map[string]bool{} // key IDs and alias names
	listed := map[scope]bool{}
	for _, r := range requests {
		source, _ := arn.ParseKey(r.Response.Source)
		for _, name := range []string{r.keyName(), r.Request.Alias, r.Response.Key, source.ID} {
			named[name] = true
		}
		if r.op.shows(keyList|aliases) && r.Request.Key == "" {
			listed[scope{r.Account, r.Region}] = true
		}
	}
	for _, name := range sortedKeys(named) { // any may be an ID that a client chose
		named[customkey.ID(name, false)] = true
		named[customkey.ID(name, true)] = true
	}

	used := map[string]bool{}
	for i := range h.Stored {
		e := &h.Stored[i]
		byAlias := slices.ContainsFunc(sortedKeys(e.Response.Aliases), func(name string) bool { return named[name] })
		if byAlias || named[e.Response.Key] || listed[scope{e.Account, e.Region}] {
			used[e.Response.Key] = true
		}
	}
	return used
}

// readsOf returns a request for each operation whose response is part of a stored state.
func readsOf(state *history.Entry) []*request {
	all := &state.Response
	reads := []*request{
		storedRead(state, "DescribeKey", history.Response{
			Key:         all.Key,
			State:       all.State,
			Description: all.Description,
			Material:    all.Material,
			MultiRegion: all.MultiRegion,
			Primary:     all.Primary,
			Replicas:    all.Replicas,
			Origin:      all.Origin,
			Spec:        all.Spec,
			Usage:       all.Usage,
		}),
		storedRead(state, "GetKeyPolicy", history.Response{Policy: all.Policy, Permissions: all.Permissions}),
		storedRead(state, "ListResourceTags", history.Response{Tags: all.Tags}),
		storedRead(state, "ListAliases", history.Response{Aliases: all.Aliases}),
		storedRead(state, "ListGrants", history.Response{Grants: all.Grants, More: all.More}),
	}
	if all.Rotation == nil { // the key is in a custom key store
		return reads
	}
	return append(reads,
		storedRead(state, "GetKeyRotationStatus", history.Response{Rotation: all.Rotation}),
		storedRead(state, "ListKeyRotations", history.Response{Rotations: all.Rotations, More: all.More}))
}

func storedRead(state *history.Entry, operation string, response history.Response) *request {
	e := *state
	e.Operation = operation
	e.Request = history.Request{Key: state.Response.Key}
	e.Response = response
	e.Details = nil
	r := newRequest(&e, "")
	r.stored = state
	return r
}

// details returns what a stored state has besides responses, if r is its DescribeKey, and otherwise nil.
func (r *request) details() *storedkey.Details {
	if r == nil || r.stored == nil || r.Operation != "DescribeKey" {
		return nil
	}
	return r.stored.Details
}

// addDeletionDateSteps checks that a stored state has the date of the key's last ScheduleKeyDeletion.
func (a *analysis) addDeletionDateSteps(m *member) {
	var steps []step
	for _, r := range m.family.requests {
		d := r.details()
		if r.key == m && d != nil && d.Deletion != 0 && !m.family.mayBeSuspended(r.End) {
			steps = append(steps, stepOf(r).reading(is(showSeconds(d.Deletion))))
		}
	}
	if len(steps) == 0 {
		return
	}

	for _, r := range m.writesIn("ScheduleKeyDeletion") {
		if !r.ok() || r.Response.Deletion == 0 { // a primary gets its date when its last replica is deleted
			steps = append(steps, stepOf(r).writing(anyValue))
		} else {
			steps = append(steps, stepOf(r).writing(showSeconds(r.Response.Deletion)))
		}
	}
	o := a.newObject(object{name: m.String(), property: "the deletion date", initial: anyValue, gaps: m.gaps})
	for _, s := range steps {
		o.add(s)
	}
}

func showSeconds(unix int64) string { return showDate(time.Unix(unix, 0)) }

// checkStoredImports checks that a stored state has the materials that were imported and not deleted, each with its
// expiry date. The key state shows neither that date nor material that is pending rotation.
func (a *analysis) checkStoredImports(r *request) {
	if r.details() == nil || !r.key.family.knowsImports(r.End) {
		return
	}
	for _, x := range r.key.family.imports {
		stored, _ := r.storedMaterial(x.id)
		explains := func(d *deadline) bool {
			if stored.Held {
				return d != nil && x.validTo(d) == stored.ValidTo
			}
			return d == nil || d.mayBeDue(r.End)
		}
		copies := x.copies[r.key]
		if _, ok := copies.mayHold(r.interval(), explains); ok {
			continue
		}

		last := r.key.start
		if s := copies.between(r.Start, r.End).lastKnown.step; s != nil {
			last = s.req
		}
		text := fmt.Sprintf("an import or deletion of key material is lost: %s %s", r.key, showStored(x.id, stored))
		a.report(linearizable, text, last, r)
	}
}

// validTo returns the expiry date that an import or a starting state gave a copy of material im, or 0.
func (im *importedMaterial) validTo(d *deadline) int64 {
	if d.cause == nil {
		return 0
	}
	stored, _ := d.cause.storedMaterial(im.id)
	return cmp.Or(d.cause.Request.ValidTo, stored.ValidTo)
}

// storedMaterial returns an imported material in the stored state whose DescribeKey is r. r may be nil.
func (r *request) storedMaterial(id string) (storedkey.Material, bool) {
	for _, material := range r.storedMaterials() {
		if material.ID == id {
			return material, true
		}
	}
	return storedkey.Material{}, false
}

func (r *request) storedMaterials() []storedkey.Material {
	if d := r.details(); d != nil {
		return d.Materials
	}
	return nil
}

func showStored(id string, stored storedkey.Material) string {
	name := "its material"
	if id != "" {
		name = fmt.Sprintf("material %.12s", id)
	}
	switch {
	case !stored.Held:
		return "lacks " + name
	case stored.ValidTo == 0:
		return "has " + name + " without an expiry date"
	}
	return "has " + name + " until " + showSeconds(stored.ValidTo)
}

// caveatsOf returns the lines of a verdict that say which state was not judged.
func (f *findings) caveatsOf(h *history.History) []string {
	var lines []string
	for _, m := range h.Marks {
		if m.Caveat && !slices.Contains(lines, m.Text) {
			lines = append(lines, m.Text)
		}
	}
	for _, reason := range sortedKeys(f.unknownStarts) {
		ids := slices.Compact(slices.Sorted(slices.Values(f.unknownStarts[reason]))) // an ID can return after a reset
		keys := "key " + ids[0]
		if len(ids) > 1 {
			keys += " and " + strconv.Itoa(len(ids)-1) + " more"
		}
		lines = append(lines, "not judged: the starting state of "+keys+": "+reason)
	}
	return lines
}
