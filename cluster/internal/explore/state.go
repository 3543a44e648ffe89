package explore

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/region/control"
)

// A fact is one element of a final state, such as a key or one of its aliases. Its text has no
// generated IDs, account numbers or dates, because these differ between runs.
type fact struct{ kind, text string }

// Kinds of facts that the verdict depends on.
const (
	keyFact   = "key"
	grantFact = "grant"
)

// A state is the multiset of facts about all keys that are not pending deletion.
type state map[fact]int

// generated matches UUIDs, dates, times of day, account numbers and other long numbers.
var generated = regexp.MustCompile(`(?i)[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\d|\d\d:\d\d(:\d\d)?|[0-9a-f]{8,}`)

func scrub(text string) string { return generated.ReplaceAllString(text, "*") }

// ignoreAPIError returns nil if the server rejected a request, and otherwise err.
func ignoreAPIError(err error) error {
	if _, rejected := errors.AsType[*control.Fault](err); rejected {
		return nil
	}
	return err
}

// A listing holds the fields that a state needs from the responses of several read operations.
type listing struct {
	NextMarker  string
	Keys        []struct{ KeyID string }
	Aliases     []struct{ AliasName, TargetKeyID string }
	Tags        []struct{ TagKey, TagValue string }
	Rotations   []struct{}
	KeyMetadata struct {
		KeyManager, KeySpec, KeyState, Description string
		MultiRegionConfiguration                   struct{ MultiRegionKeyType string }
	}
	Grants []struct {
		GranteePrincipal string
		Operations       []string
	}
	Policy               string
	KeyRotationEnabled   bool
	RotationPeriodInDays int
}

// A stateReader reads the keys of one account in one Region.
type stateReader struct {
	*server
	region, account string
	state           state
	err             error // the first failure other than an API error
}

// readState returns the current state of all accounts that may own keys.
func (s *server) readState(ctx context.Context) (state, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := state{}
	for account := range s.accounts {
		for _, region := range s.regions() {
			r := stateReader{server: s, region: region, account: account, state: all}
			if r.readKeys(ctx); r.err != nil {
				return nil, fmt.Errorf("read the final state: %w", r.err)
			}
		}
	}
	return all, nil
}

// read returns all pages of an operation's response. It returns an empty listing if the key's type
// or policy does not allow the operation.
func (r *stateReader) read(ctx context.Context, operation, keyID string) (all listing) {
	in := map[string]string{}
	if keyID != "" {
		in["KeyId"] = keyID
	}
	for r.err == nil {
		var page listing
		r.err = ignoreAPIError(r.cluster.Client().Call(ctx, r.region, r.account, operation, in, &page))
		page.Keys, page.Aliases, page.Tags = append(all.Keys, page.Keys...), append(all.Aliases, page.Aliases...), append(all.Tags, page.Tags...)
		page.Grants, page.Rotations = append(all.Grants, page.Grants...), append(all.Rotations, page.Rotations...)
		if all, in["Marker"] = page, page.NextMarker; page.NextMarker == "" {
			break
		}
	}
	return all
}

func (r *stateReader) readKeys(ctx context.Context) {
	keys := r.read(ctx, "ListKeys", "").Keys
	if len(keys) == 0 {
		return
	}
	aliases := r.read(ctx, "ListAliases", "").Aliases
	for _, k := range keys {
		m := r.read(ctx, "DescribeKey", k.KeyID).KeyMetadata
		if m.KeyManager == "AWS" || m.KeyState == "PendingDeletion" || m.KeyState == "PendingReplicaDeletion" {
			continue
		}
		name := fmt.Sprintf("%s key %q in %s", m.KeySpec, scrub(m.Description), r.region)
		if slices.ContainsFunc(r.options.Seeds.Keys, func(s seed.Key) bool { return s.ID == k.KeyID }) {
			name = fmt.Sprintf("key %s %q in %s", k.KeyID, scrub(m.Description), r.region)
		}
		add := func(kind, format string, args ...any) {
			r.state[fact{kind, scrub(fmt.Sprintf(format, args...)) + " of " + name}]++
		}
		r.state[fact{keyFact, name}]++
		add("state", "state %s", strings.TrimSpace(m.KeyState+" "+m.MultiRegionConfiguration.MultiRegionKeyType))
		for _, a := range aliases {
			if a.TargetKeyID == k.KeyID {
				add("alias", "%s", a.AliasName)
			}
		}
		for _, g := range r.read(ctx, "ListGrants", k.KeyID).Grants {
			add(grantFact, "grant %v to %s", slices.Sorted(slices.Values(g.Operations)), g.GranteePrincipal)
		}
		for _, t := range r.read(ctx, "ListResourceTags", k.KeyID).Tags {
			add("tag", "tag %s=%s", t.TagKey, t.TagValue)
		}
		add("policy", "policy %s", policyDigest(r.read(ctx, "GetKeyPolicy", k.KeyID).Policy))
		if status := r.read(ctx, "GetKeyRotationStatus", k.KeyID); status.KeyRotationEnabled {
			add("rotation period", "rotation every %d days", status.RotationPeriodInDays)
		}
		for range r.read(ctx, "ListKeyRotations", k.KeyID).Rotations {
			add("rotation", "a rotation")
		}
	}
}

// policyDigest identifies a policy regardless of its formatting and generated values.
func policyDigest(policy string) string {
	var document any
	_ = json.Unmarshal([]byte(scrub(policy)), &document) // an unreadable policy is null
	canonical, _ := json.Marshal(document)
	digest := sha256.Sum256(canonical)
	return fmt.Sprintf("#%x", digest[:3])
}

// An expectation is the final state of the baseline, as far as two runs without faults agree on it.
type expectation struct {
	state     state
	initial   state           // after the setup, before the command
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

// A difference lists the facts that a state lacks or has in excess, sorted by text.
type difference struct{ missing, extra []fact }

func (d difference) empty() bool { return len(d.missing)+len(d.extra) == 0 }

func (e *expectation) compare(got state) (d difference) {
	surplus := map[fact]int{}
	for sign, s := range map[int]state{1: got, -1: e.state} {
		for f, n := range s {
			if e.countOnly[f.kind] {
				f.text = "one " + f.kind
			}
			if !e.ignored[f.kind] {
				surplus[f] += sign * n
			}
		}
	}
	for _, f := range slices.SortedFunc(maps.Keys(surplus), func(a, b fact) int { return strings.Compare(a.text, b.text) }) {
		if surplus[f] > 0 {
			d.extra = append(d.extra, f)
		} else if surplus[f] < 0 {
			d.missing = append(d.missing, f)
		}
	}
	return d
}
