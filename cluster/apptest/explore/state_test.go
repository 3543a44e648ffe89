package explore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// testMember returns a member of the key id, which is enabled unless own has a state.
func testMember(id, region string, own adminapi.OwnState) member {
	if own.State == "" {
		own.State = "Enabled"
	}
	shared := &adminapi.SharedState{
		Account: defaultAccount, MultiRegion: own.Role != "", Spec: "SPEC", Usage: "USAGE", Origin: "ORIGIN",
		Materials: make([]adminapi.Material, 1),
	}
	return member{adminapi.KeyState{Region: region, KeyID: id, Shared: shared, Own: &own}}
}

// factsOf lists the texts of the facts of a kind, or of all if kind is empty.
func factsOf(s state, kind string) string {
	var lines []string
	for f := range maps.Keys(s) {
		if kind == "" || f.kind == kind {
			lines = append(lines, slices.Repeat([]string{f.text}, s[f])...)
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestStateHasEveryPropertyOfAKey(t *testing.T) {
	m := testMember("k", "r", adminapi.OwnState{
		Role: "REPLICA", Description: "made 2030-01-02", Aliases: []string{"alias/a"}, Tags: []string{"at=12:30"}, Grants: 2,
		GrantList: []kmsapi.GrantListEntry{
			{GranteePrincipal: new("user/111122223333"), Operations: []kmsapi.GrantOperation{"Sign", "Decrypt"}},
			{
				GranteeServicePrincipal: new("service"), RetiringPrincipal: new("admin"),
				Constraints: &kmsapi.GrantConstraints{EncryptionContextEquals: map[string]string{"a": "b"}},
			},
		},
	})
	m.Shared.Rotation = &adminapi.Rotation{PeriodDays: 90}
	m.Shared.Materials = make([]adminapi.Material, 3)
	deleted := testMember("gone", "r", adminapi.OwnState{State: "PendingReplicaDeletion"})
	facts := factsOf(newSnapshot(inventory{m, deleted}, nil).state, "")
	wantText(t, strings.ReplaceAll(facts, `new key (SPEC, "made *") in r`, "KEY"), `
a rotation of KEY
a rotation of KEY
alias/a of KEY
grant [Decrypt Sign] to user/* of KEY
grant [] to service, retired by admin, with {"EncryptionContextEquals":{"a":"b"}} of KEY
KEY
policy `+policyDigest("")+` of KEY
role REPLICA of KEY
rotation every 90 days of KEY
state Enabled of KEY
tag at=* of KEY
usage USAGE and origin ORIGIN of KEY`)

	m.Own.Grants = 3 // more than the server lists
	wantText(t, factsOf(newSnapshot(inventory{m}, nil).state, grantFact),
		strings.Repeat(`one of many grants of new key (SPEC, "made *") in r`+"\n", 3))
}

func TestPoliciesCompareByContent(t *testing.T) {
	for _, c := range []struct {
		a, b  string
		equal bool
	}{
		{`{"Effect": "Allow", "Principal": "111122223333"}`, `{"Principal":"444455556666","Effect":"Allow"}`, true},
		{`{"Effect": "Allow"}`, `{"Effect": "Deny"}`, false},
		{`{"Effect": "Allow", "kms:ValidTo": 1546257599}`, `{"Effect": "Allow", "kms:ValidTo": 1646257599}`, true},
		{`{"Effect": "Allow", "kms:ValidTo": 1546257599}`, `{"Effect": "Deny", "kms:ValidTo": 1546257599}`, false},
	} {
		if equal := policyDigest(c.a) == policyDigest(c.b); equal != c.equal {
			t.Errorf("the digests of %s and %s are equal: %t, want %t", c.a, c.b, equal, c.equal)
		}
	}
}

func TestOnlyNewKeysWithoutAnyAliasAreUnaliased(t *testing.T) {
	keys := inventory{
		testMember("existing", "a", adminapi.OwnState{}),
		testMember("replicated", "b", adminapi.OwnState{Role: "PRIMARY"}),
		testMember("replicated", "c", adminapi.OwnState{Role: "REPLICA", Aliases: []string{"alias/a"}}),
		testMember("lost", "d", adminapi.OwnState{}),
	}
	snap := newSnapshot(keys, map[ref]string{keys[0].key(): "existing key"})
	wantText(t, strings.Join(snap.unaliased, "\n"), `new key (SPEC, "") in d`)
}

func TestFactsWhoseNumberVariesAreIgnored(t *testing.T) {
	key, tag := fact{kind: keyFact}, fact{kind: "tag"}
	want := newExpectation(state{key: 1, tag: 1}, state{key: 1, tag: 2})
	if !want.compare(state{key: 1, tag: 3}).empty() {
		t.Error("the tags are compared")
	}
	if !want.ignoring(keyFact).compare(nil).empty() || want.compare(nil).empty() {
		t.Error("only a copy of the expectation must ignore the keys")
	}
}

func TestNotesOnReplicas(t *testing.T) {
	primary := func(id, state string) member {
		own := adminapi.OwnState{Role: "PRIMARY", State: state, Aliases: []string{"alias/a", "alias/b"}, Grants: 1}
		return testMember(id, "p", own)
	}
	replica := func(id, region, state string, grants uint64, aliases ...string) member {
		return testMember(id, region, adminapi.OwnState{Role: "REPLICA", State: state, Aliases: aliases, Grants: grants})
	}
	before := inventory{primary("old", ""), replica("old", "old", "", 0)}
	after := append(inventory{
		primary("k", ""),
		replica("k", "complete", "", 2, "alias/x", "alias/y", "alias/z"),
		replica("k", "partial", "", 1, "alias/a"),
		replica("k", "bare", "", 0),
		replica("k", "deleted", "PendingDeletion", 0),
		primary("twin", ""),
		replica("twin", "bare", "", 0),
		primary("retired", "PendingReplicaDeletion"),
		replica("retired", "forgotten", "Disabled", 0),
	}, before...)
	var b strings.Builder
	for _, note := range finalStateNotes(before, after) {
		fmt.Fprintf(&b, "%s\n  %s\n", note.Title, strings.Join(note.Details, "\n  "))
	}
	wantText(t, b.String(), `
A replica lacks an alias of its primary
  The primary key "" in p has alias/b, but its replica in partial does not.
  The primary key "" in p has alias/a and alias/b, but its replica in bare does not.
A replica lacks a grant of its primary
  The primary key "" in p has more grants than its replica in bare: 1 and 0.
A primary key waits for the deletion of its replicas
  The primary key "" in p is never deleted, because its replica in forgotten stays Disabled.`)
}

func TestHandoffNeedsEnabledMembers(t *testing.T) {
	keys := inventory{
		testMember("k", "a", adminapi.OwnState{Role: "REPLICA", State: "Disabled"}),
		testMember("k", "b", adminapi.OwnState{Role: "PRIMARY"}),
		testMember("k", "c", adminapi.OwnState{Role: "REPLICA"}),
		testMember("k", "d", adminapi.OwnState{Role: "REPLICA"}),
	}
	if from, to, ok := keys.handoff(keys[0].key()); from != "b" || to != "c" || !ok {
		t.Errorf("got %s, %s, %t; want a handoff from b to c", from, to, ok)
	}
	for _, part := range []inventory{keys[:2], keys[2:]} {
		if from, to, ok := part.handoff(keys[0].key()); ok {
			t.Errorf("got a handoff from %q to %q", from, to)
		}
	}
}
