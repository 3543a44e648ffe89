package explore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A fact is one element of a final state, such as a key or one of its aliases. Its text has no
// generated IDs, account numbers or dates, because these differ between runs.
type fact struct {
	kind, text string
	owner      string // the key's label and Region; unlike text, it never contains random names
}

// Kinds of facts that the verdict depends on.
const (
	keyFact   = "key"
	grantFact = "grant"
	roleFact  = "role"
)

// A state is the multiset of facts about all keys that are not pending deletion.
type state map[fact]int

// generated matches UUIDs, dates, times of day, account numbers and other long numbers.
var generated = regexp.MustCompile(
	`(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\d|\d\d:\d\d(:\d\d)?|[0-9a-f]{8,}`,
)

func scrub(text string) string { return generated.ReplaceAllString(text, "*") }

// A snapshot is the state of the server's keys at one time.
type snapshot struct {
	keys      inventory
	state     state
	unaliased []string // describes the new keys that no alias names
}

// readSnapshot reads the keys of all accounts.
func (s *server) readSnapshot(ctx context.Context) (snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.restore(ctx); err != nil {
		return snapshot{}, err
	}
	keys, err := s.readInventory(ctx, anyAccount)
	return newSnapshot(keys, s.setup.labels), err
}

// existingKeys returns the keys as set-up code has left them.
func (s *server) existingKeys() snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()
	return newSnapshot(slices.Clone(s.setup.existing), s.setup.labels)
}

func newSnapshot(keys inventory, labels map[ref]string) snapshot {
	snap := snapshot{keys: keys, state: state{}}
	for _, m := range keys {
		if m.deleting() {
			continue
		}
		label := cmp.Or(labels[m.key()], "new key")
		name := fmt.Sprintf("%s (%s, %q) in %s", label, m.Shared.Spec, scrub(m.Own.Description), m.Region)
		owner := label + " in " + m.Region
		snap.state[fact{keyFact, name, owner}]++
		for _, f := range m.facts() {
			snap.state[fact{f.kind, scrub(f.text) + " of " + name, owner}]++
		}
		hasAlias := func(m member) bool { return len(m.Own.Aliases) > 0 }
		if labels[m.key()] == "" && !slices.ContainsFunc(keys.family(m.key()), hasAlias) {
			snap.unaliased = append(snap.unaliased, name)
		}
	}
	return snap
}

// facts describes a key in one Region as a multiset of properties, by which the final states of two runs
// are compared. They omit the key's ID, which differs between runs.
func (m member) facts() (facts []fact) {
	add := func(kind, format string, args ...any) {
		facts = append(facts, fact{kind: kind, text: fmt.Sprintf(format, args...)})
	}
	add("state", "state %s", m.Own.State)
	add("type", "usage %s and origin %s", m.Shared.Usage, m.Shared.Origin)
	add("policy", "policy %s", policyDigest(m.Own.Policy))
	if m.Shared.MultiRegion {
		add(roleFact, "role %s", m.Own.Role)
	}
	for _, alias := range m.Own.Aliases {
		add("alias", "%s", alias)
	}
	for _, tag := range m.Own.Tags {
		add("tag", "tag %s", tag)
	}
	for i := range int(m.Own.Grants) {
		if len(m.Own.GrantList) < int(m.Own.Grants) { // a truncated list varies between runs, so only count
			add(grantFact, "one of many grants")
		} else {
			add(grantFact, "%s", describeGrant(m.Own.GrantList[i]))
		}
	}
	if m.Shared.Rotation != nil {
		add("rotation period", "rotation every %d days", m.Shared.Rotation.PeriodDays)
	}
	for range len(m.Shared.Materials) - 1 { // each key material after the first
		add("rotation", "a rotation")
	}
	return facts
}

func describeGrant(g kmsapi.GrantListEntry) string {
	grantee := cmp.Or(g.GranteePrincipal, g.GranteeServicePrincipal, new(""))
	text := fmt.Sprintf("grant %v to %s", slices.Sorted(slices.Values(g.Operations)), *grantee)
	if retiring := cmp.Or(g.RetiringPrincipal, g.RetiringServicePrincipal); retiring != nil {
		text += ", retired by " + *retiring
	}
	if g.Constraints != nil {
		constraints, _ := json.Marshal(g.Constraints) // API types always encode
		text += ", with " + string(constraints)
	}
	return text
}

// policyDigest identifies a policy regardless of its formatting and generated values.
func policyDigest(policy string) string {
	var document any
	_ = json.Unmarshal([]byte(policy), &document) // an unreadable policy is null
	canonical, _ := json.Marshal(document)
	digest := sha256.Sum256([]byte(scrub(string(canonical)))) // scrubbed numbers are not valid JSON
	return fmt.Sprintf("#%x", digest[:3])
}

// An expectation is the final state of the baseline, as far as two runs without faults agree on it.
type expectation struct {
	state     state
	initial   state           // of the existing keys, as set-up code has left them
	countOnly map[string]bool // kinds whose texts vary, as with random names
	ignored   map[string]bool // kinds whose number varies
}

func newExpectation(a, b state) *expectation {
	e := &expectation{state: a, countOnly: map[string]bool{}, ignored: map[string]bool{}}
	for _, varying := range []map[string]bool{e.countOnly, e.ignored} {
		d := e.compare(b)
		for _, f := range slices.Concat(d.missing, d.extra) {
			varying[f.kind] = true
		}
	}
	return e
}

// ignoring returns an expectation that does not compare the facts of a kind.
func (e expectation) ignoring(kind string) *expectation {
	e.ignored = maps.Clone(e.ignored)
	e.ignored[kind] = true
	return &e
}

// A difference lists the facts that a state lacks or has in excess, sorted by text.
type difference struct{ missing, extra []fact }

func (d difference) empty() bool { return len(d.missing)+len(d.extra) == 0 }

// compare returns the facts that got has more often, and less often, than expected.
func (e *expectation) compare(got state) (d difference) {
	surplus := map[fact]int{}
	tally := func(s state, sign int) {
		for f, n := range s {
			if e.countOnly[f.kind] {
				f.text = "one " + f.kind + " of " + f.owner
			}
			if !e.ignored[f.kind] {
				surplus[f] += sign * n
			}
		}
	}
	tally(got, +1)
	tally(e.state, -1)
	byText := func(a, b fact) int { return strings.Compare(a.text, b.text) }
	for _, f := range slices.SortedFunc(maps.Keys(surplus), byText) {
		if surplus[f] > 0 {
			d.extra = append(d.extra, f)
		} else if surplus[f] < 0 {
			d.missing = append(d.missing, f)
		}
	}
	return d
}
