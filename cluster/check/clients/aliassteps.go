package clients

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file derives the steps of aliases. An alias is a register that holds a key ID.

// alias returns the model of an alias, a register that holds its target's key ID, and creates it on first
// use. It returns nil for the alias of an AWS managed key, which no request writes.
func (a *analysis) alias(account, region, name string) *object {
	if strings.HasPrefix(name, "alias/aws/") {
		return nil
	}
	all := a.collection(collectionID{kind: "aliases", region: region, account: account})
	if o := all.items[name]; o != nil {
		return o
	}
	// In a gap, the alias may change without a recorded request. The cause is a restore, or a write that
	// bypassed the recorder; bypassed[""] holds those that may have changed anything in a Region.
	var gaps []interval
	for _, mark := range slices.Concat(a.bypassed[""], a.bypassed[name], a.restores) {
		if mark.Place == "" || mark.Place == region {
			gaps = append(gaps, a.bypassGap(mark))
		}
	}
	o := a.newObject(object{
		name:     "alias " + name + " in " + region,
		property: "the target",
		initial:  anyValue,
		gaps:     merged(gaps),
		// An alias is deleted with its key, so it may vanish from the time at which the key may.
		vanishes: func(target string) int64 {
			if m := a.known(account, region, target); m != nil {
				return m.deletable
			}
			return always
		},
		// A key that was created during the history cannot be the alias's initial target.
		isNew: func(target string) bool {
			m := a.known(account, region, target)
			return m != nil && m.family.creation != nil
		},
	})
	all.include(name, o)
	return o
}

// aliasesOf returns the aliases that ListAliases can show for one key.
func (a *analysis) aliasesOf(account string, m *member) *collection {
	c := a.collection(collectionID{kind: "aliases", region: m.region, account: account, key: m.family.id})
	c.absent = func(s step) step { return s.reading(isNot(m.family.id)) }
	return c
}

func (a *analysis) addAliasSteps(r *request) {
	switch {
	case r.op.shows(aliases) && r.ok():
		a.addAliasList(r)
	case r.Request.Alias == "":
	case r.op.changes(aliases):
		a.addAliasWrite(r)
	case r.op.names == byAlias:
		a.addLookup(r)
	}
}

func (a *analysis) addAliasList(r *request) {
	names := sortedKeys(r.Response.Aliases)
	for _, name := range names {
		o := a.alias(r.account(), r.Region, name)
		if o == nil {
			continue
		}
		o.add(stepOf(r).reading(is(r.Response.Aliases[name])))
		if r.stored != nil { // the key's other lists must have it too
			a.aliasesOf(r.account(), r.key).include(name, o)
		}
	}
	if r.Request.Key == "" {
		a.addList(a.collection(collectionID{kind: "aliases", region: r.Region, account: r.account()}), r, names)
	} else if r.key != nil {
		a.addList(a.aliasesOf(r.account(), r.key), r, names)
	}
}

func (a *analysis) addAliasWrite(r *request) {
	o := a.alias(r.account(), r.Region, r.Request.Alias)
	if o == nil {
		return
	}
	s := stepOf(r)
	switch {
	case r.Code == kmsapi.AlreadyExistsException:
		o.add(s.reading(isNot(unset)))
	case r.Code == kmsapi.NotFoundException && r.Operation == "DeleteAlias":
		o.add(s.reading(is(unset)))
	case !r.mayWrite():
	case r.Operation == "DeleteAlias":
		o.add(s.reading(isNot(unset)).writing(unset))
	case r.key != nil:
		before := &predicate{value: unset, not: r.Operation == "UpdateAlias"}
		o.add(s.reading(before).writing(r.key.family.id))
		a.aliasesOf(r.account(), r.key).include(r.Request.Alias, o)
	}
}

// lookup returns the alias through which r names its key, and the step of resolving it.
func (a *analysis) lookup(r *request) (*object, step) {
	s := stepOf(r)
	account, local := r.scope()
	switch {
	case !local:
		r.skip("the request names another Region's resource, or is malformed")
		return nil, s
	case a.anyClient:
		r.skip(ambiguousName)
		return nil, s
	case anyOverlaps(a.aliasLag, s.interval):
		s.freshFrom = always
		s.delayed = true
	}
	return a.alias(account, r.Region, r.Request.Alias), s
}

func (a *analysis) addLookup(r *request) {
	o, s := a.lookup(r)
	switch {
	case o == nil || r.Outcome == history.Unknown:
	case r.ok() && r.key != nil:
		o.add(s.reading(is(r.key.family.id)))
	case r.Code == kmsapi.NotFoundException && r.Operation != "ReEncrypt":
		o.add(s.reading(is(unset)))
	case isStateError(r):
		o.add(s.reading(isNot(unset)))
	}
}

// isStateError reports whether r failed because of the state of the key that it names.
func isStateError(r *request) bool {
	hasOtherKey := r.Operation == "ReEncrypt" || (r.Operation == "Decrypt" && r.Request.Algorithm == "")
	switch r.Code {
	case kmsapi.DisabledException, kmsapi.KMSInvalidStateException, kmsapi.DryRunOperationException:
		return !hasOtherKey
	}
	return false
}

// addIndirectSteps adds the errors that name neither their alias nor their key, if the other
// requests leave only one possibility.
func (a *analysis) addIndirectSteps(r *request) {
	window := interval{r.freshFrom, r.End}
	switch {
	case r.Request.Alias == "" || r.Outcome != history.Rejected:
	case r.Operation == "UpdateAlias" && r.Code == kmsapi.NotFoundException:
		o := a.alias(r.account(), r.Region, r.Request.Alias)
		namesTarget := r.key != nil && !a.anyClient && !a.mayRejectName(r)
		if o != nil && namesTarget && !r.key.mayBe(missing, window) && r.End < r.key.family.guaranteedUntil {
			o.add(stepOf(r).reading(is(unset)))
		}
	case r.op.names == byAlias && r.key == nil && isStateError(r):
		o, s := a.lookup(r)
		if o == nil {
			return
		}
		account, _ := r.scope()
		target, ok := o.onlyValue(interval{s.freshFrom, r.End})
		if m := a.known(account, r.Region, target); ok && m != nil {
			a.addError(r, m)
		}
	}
}
