package chaos

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// What the timed load covers depends on the machine's speed: on a busy one, most operations never meet a disabled key
// or another account. The tour is a fixed list of requests that follows the load, and takes as long as it needs. It
// only sends them, and the usual checkers judge the responses.

// tourClientPrefix starts the names of the tour's clients.
const tourClientPrefix = "tourist "

// A tour client polls a key whose state is changing, as during a move of its primary, for up to finalReadTimeout.
const tourPollInterval = 20 * time.Millisecond

// A role is the place of a key among the Regions.
type role int

const (
	singleRegionRole role = iota
	lonePrimaryRole       // only a primary without replicas can be pending deletion, or get its first replica
	primaryRole
	replicaRole
)

// A tourClient takes one new key through its states, and sends it the operations for its kind in each.
type tourClient struct {
	*finalClient // the key has its role in this client's Region
	spec         requestgen.Spec
	role         role
	other        string // another Region, if there is one
	name         string // unique, for texts and aliases
	random       *rand.Rand

	key    *requestgen.Key
	state  string            // in which the requests should find the key
	others []*requestgen.Key // an enabled key of each account, for ReEncrypt
}

// tour sends the tour to the healed cluster, with a tour client for each kind of key and role.
func (r *run) tour(ctx context.Context) {
	began := r.rec.Now()
	regions := r.c.File.Names()
	random := newRand(r.Seed, streamTour)
	tourists := map[*finalClient]*tourClient{}
	var all []*finalClient
	for _, kind := range requestgen.Kinds {
		for _, role := range rolesOf(kind, len(regions)) {
			n := len(all)
			const defaultConsistency = "" // so that the nodes' caches and leases serve the reads
			name := fmt.Sprint(tourClientPrefix, n+1)
			t := &tourClient{
				finalClient: r.newFinalClient(name, defaultConsistency, regions[n%len(regions)]),
				spec:        requestgen.Spec{Kind: kind, MultiRegion: role != singleRegionRole},
				role:        role,
				other:       regions[(n+1)%len(regions)],
				name:        name,
				random:      rand.New(rand.NewPCG(random.Uint64(), 0)),
			}
			t.generator.Steady = true
			t.generator.Unpaged = true
			t.spec.Account = t.generator.Accounts[random.IntN(2)]
			if role == singleRegionRole || role == lonePrimaryRole {
				t.loseResponses(1, func() {}) // so that the Region must recognize a retry of each write
			}
			tourists[t.finalClient] = t
			all = append(all, t.finalClient)
		}
	}
	r.concurrently(all, func(c *finalClient) { tourists[c].visitStates(ctx) })

	for _, c := range all {
		r.report.tourUnserved = r.report.tourUnserved || c.unserved != nil
		if t := tourists[c]; t.key != nil && t.spec.MultiRegion { // the final reads show what has been replicated
			r.keys.planned = append(r.keys.planned, &slot{class: t.class(), account: t.spec.Account, key: t.key})
		}
	}
	r.Note("sent each operation to keys in each state, in %s", time.Duration(r.rec.Now()-began).Round(time.Millisecond))
}

func rolesOf(kind requestgen.Kind, regions int) []role {
	switch {
	case regions == 1:
		return []role{singleRegionRole, lonePrimaryRole}
	case kind == requestgen.Symmetric:
		return []role{singleRegionRole, lonePrimaryRole, primaryRole, replicaRole}
	}
	return []role{singleRegionRole, primaryRole, replicaRole}
}

// class returns the class of the load whose final reads suit the tour client's multi-Region key.
func (t *tourClient) class() Class {
	return classes[slices.IndexFunc(classes, func(c Class) bool { return c.multiRegion() && c.kind() == t.spec.Kind })]
}

// tourOperations returns the service model's operations that match, in two groups. Those of the second turn off what
// the first has turned on. The generator has no custom key stores, and CreateKey needs no key.
func tourOperations(matches func(name string) bool) (on, off []*kmsapi.Operation) {
	for op := range kmsapi.Operations() {
		hasVerb := func(verb string) bool { return strings.HasPrefix(op.Name, verb) }
		switch {
		case !matches(op.Name) || op.Name == "CreateKey" || strings.Contains(op.Name, "CustomKeyStore"):
		case slices.ContainsFunc([]string{"Delete", "Disable", "Retire", "Revoke", "Untag"}, hasVerb):
			off = append(off, op)
		default:
			on = append(on, op)
		}
	}
	return on, off
}

func (t *tourClient) visitStates(ctx context.Context) {
	if !t.createKeys(ctx) {
		return
	}
	on, off := tourOperations(t.spec.Kind.Suits)
	all := slices.Concat(on, off)
	const owner, crossAccount = false, true

	t.enter(ctx, keystate.Enabled)
	t.sendAll(ctx, all, crossAccount) // before a grant lets it in
	unusable := []string{keystate.PendingDeletion, keystate.Disabled}
	if t.spec.Kind == requestgen.Imported {
		unusable = append(unusable, keystate.PendingImport)
	}
	for _, state := range unusable {
		t.enter(ctx, state)
		t.sendAll(ctx, all, owner)
	}

	// This comes last, so that a lone primary has stayed alone, and the final reads can use the key.
	t.enter(ctx, keystate.Enabled)
	for _, operations := range [][]*kmsapi.Operation{on, off} {
		t.sendAll(ctx, operations, owner)
		if t.spec.Kind == requestgen.Symmetric { // it has got all the settings
			t.readEverywhere(ctx)
			t.sendAll(ctx, operations, crossAccount)
		}
	}

	if t.role == singleRegionRole { // the other kinds' operations, most of which the key must reject
		on, off = tourOperations(func(name string) bool { return !t.spec.Kind.Suits(name) })
		for _, op := range slices.Concat(on, off) {
			t.do(ctx, t.step(op.Name))
		}
	}
}

// createKeys reports whether the keys exist.
func (t *tourClient) createKeys(ctx context.Context) bool {
	replicas := t.regions
	if t.role == lonePrimaryRole {
		replicas = nil
	}
	t.key = t.generator.Create(ctx, t.spec, requestgen.Step{Region: t.primary(), Text: t.name}, replicas...)
	if t.spec.Kind == requestgen.Symmetric {
		for _, account := range t.generator.Accounts {
			key := t.generator.Create(ctx, requestgen.Spec{Account: account}, requestgen.Step{Region: t.region})
			t.others = append(t.others, key)
		}
	}
	if t.key == nil || slices.Contains(t.others, nil) {
		t.giveUp("could not create its keys")
		return false
	}
	for _, key := range t.others {
		t.generator.Do(ctx, key, t.step("Encrypt"))
	}
	return true
}

// primary returns the Region in which the key's primary belongs.
func (t *tourClient) primary() string {
	if t.role == replicaRole {
		return t.other
	}
	return t.region
}

func (t *tourClient) step(operation string) requestgen.Step {
	seed := t.random.Uint64()
	return requestgen.Step{
		Operation: operation,
		Region:    t.region,
		Other:     t.other,
		Alias:     "alias/" + strings.ReplaceAll(t.name, " ", "-"),
		Text:      fmt.Sprintf("%s step %x", t.name, seed),
		Plaintext: []byte(t.name),
		Seed:      seed,
	}
}

// sendAll sends the operations as the key's owner or the other account. The owner of an enabled key sends all their
// variants.
func (t *tourClient) sendAll(ctx context.Context, operations []*kmsapi.Operation, crossAccount bool) {
	for _, op := range operations {
		for _, variant := range requestgen.Variants(op) {
			findsKey := variant == 0 || variant == requestgen.NamedKey // in a way of its own, which has its own checks
			if !findsKey && (crossAccount || t.state != keystate.Enabled) {
				continue
			}
			t.supply(ctx, op.Name)
			step := t.step(op.Name)
			step.CrossAccount = crossAccount
			step.Variant = variant
			t.do(ctx, step)
		}
		if op.Name == "ReEncrypt" {
			t.reEncryptAcross(ctx)
		}
	}
}

// reEncryptAcross sends ReEncrypt between the key and others. With one key at both ends, the check of either end would
// hide that the other is missing.
func (t *tourClient) reEncryptAcross(ctx context.Context) {
	for _, other := range t.others {
		from, to := t.step("ReEncrypt"), t.step("ReEncrypt")
		from.CrossAccount = other.Account != t.key.Account
		from.To = other
		to.To = t.key
		t.generator.Do(ctx, t.key, from)
		t.generator.Do(ctx, other, to)
	}
}

// supply gets what an operation needs, such as a ciphertext or a grant. Only an enabled key gives that.
func (t *tourClient) supply(ctx context.Context, operation string) {
	producer := t.key.Prerequisite(operation)
	if producer == "" {
		return
	}
	state := t.state
	t.enter(ctx, keystate.Enabled)
	t.generator.Do(ctx, t.key, t.step(producer))
	t.enter(ctx, state)
}

// do sends a step, and undoes any change of the key's state or role.
func (t *tourClient) do(ctx context.Context, step requestgen.Step) {
	response := t.generator.Do(ctx, t.key, step)
	if response.OK && isWrite(step.Operation) {
		t.enter(ctx, t.state)
	}
}

// enter brings the key to its role and to a state. If it cannot, the tour client gives up.
func (t *tourClient) enter(ctx context.Context, state string) {
	t.state = state
	const maxWrites = 8 // twice what the longest way takes; more would only repeat a write that has no effect
	deadline := time.Now().Add(finalReadTimeout)
	for writes := 0; t.unserved == nil; {
		read := t.generator.Do(ctx, t.key, t.step("DescribeKey"))
		current := read.Text("KeyMetadata.KeyState")
		next, arrived := t.nextStep(current, read.Text("KeyMetadata.MultiRegionConfiguration.PrimaryKey.Region"))
		switch {
		case arrived:
			return
		case writes == maxWrites || time.Now().After(deadline):
			t.giveUp(fmt.Sprintf("could not make key %s %s: it is %s", t.key.ID, state, cmp.Or(current, read.Code)))
		case next.Operation != "" && t.generator.Do(ctx, t.key, next).OK:
			writes++
		default:
			wake.Sleep(ctx, tourPollInterval)
		}
	}
}

// nextStep returns the write that brings the key closer to its role and to t.state, given its current state and
// primary. The step is empty if the key is changing by itself.
func (t *tourClient) nextStep(current, primary string) (next requestgen.Step, arrived bool) {
	isDeletable := current == keystate.PendingDeletion || current == keystate.PendingReplicaDeletion
	switch {
	case current == keystate.Enabled && primary != "" && primary != t.primary():
		next = t.step("UpdatePrimaryRegion")
		next.Region = primary
		next.Other = t.primary()
		return next, false
	case current == t.state, isDeletable && t.state == keystate.PendingDeletion:
		return next, true
	case isDeletable:
		return t.step("CancelKeyDeletion"), false
	case current == keystate.PendingImport:
		return t.step("ImportKeyMaterial"), false
	case current != keystate.Enabled && current != keystate.Disabled:
		return next, false
	}
	return t.step(map[string]string{
		keystate.Enabled:         "EnableKey",
		keystate.Disabled:        "DisableKey",
		keystate.PendingImport:   "DeleteImportedKeyMaterial",
		keystate.PendingDeletion: "ScheduleKeyDeletion",
	}[t.state]), false
}

// giveUp ends the tour client's requests, and so makes the run undecided unless a checker finds the cause.
func (t *tourClient) giveUp(reason string) {
	if t.unserved == nil {
		t.unserved = fmt.Errorf("the tour of all operations is incomplete: in %s, %s %s", t.region, t.name, reason)
	}
}

// readEverywhere reads the key's settings in every Region, and uses it there. The other account shows whether a grant
// applies.
func (t *tourClient) readEverywhere(ctx context.Context) {
	for _, region := range t.regions {
		if !t.readProperties(ctx, region, t.key) {
			continue
		}
		for _, operation := range []string{"GetKeyRotationStatus", "ListKeyRotations", "Decrypt"} {
			t.generator.Do(ctx, t.key, requestgen.Step{Operation: operation, Region: region})
		}
		t.generator.Do(ctx, t.key, requestgen.Step{Operation: "DescribeKey", Region: region, CrossAccount: true})
	}
}

// FoundByTour reports whether a violation concerns a request or a key of the tour, or may have ended it.
func (r *Report) FoundByTour() bool {
	var keys []string
	isTourists := func(e history.Entry) bool { return strings.HasPrefix(e.Client, tourClientPrefix) }
	if r.history != nil {
		for _, e := range r.history.Entries {
			if isTourists(e) && e.Operation == "CreateKey" && e.Response.Key != "" {
				keys = append(keys, e.Response.Key)
			}
		}
	}
	return r.tourUnserved || slices.ContainsFunc(r.Verdicts, func(v clients.Verdict) bool {
		isNamed := func(key string) bool { return strings.Contains(v.Violation, key) }
		return slices.ContainsFunc(v.Example, isTourists) || slices.ContainsFunc(keys, isNamed)
	})
}
