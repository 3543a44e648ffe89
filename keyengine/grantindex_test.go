package keyengine_test

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func generatePairs(t *rapid.T, what string) (pairs []keyengine.Pair) {
	names := rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"A", "a", "b", "c"}), 0, 3, rapid.ID).Draw(t, what)
	for _, name := range slices.Sorted(slices.Values(names)) {
		pairs = append(pairs, keyengine.Pair{Name: name, Value: rapid.SampledFrom([]string{"1", "2"}).Draw(t, "value")})
	}
	return pairs
}

func generateGrant(t *rapid.T) *keyengine.Grant {
	g := &keyengine.Grant{Operations: rapid.SliceOfNDistinct(
		rapid.SampledFrom([]string{"Encrypt", "Decrypt", "CreateGrant", "DescribeKey"}), 1, 4, rapid.ID,
	).Draw(t, "operations")}
	switch rapid.IntRange(0, 3).Draw(t, "constrained") {
	case 0:
		g.Equals = generatePairs(t, "equals")
	case 1:
		g.Subset = generatePairs(t, "subset")
	case 2:
		g.Equals, g.Subset = generatePairs(t, "equals"), generatePairs(t, "subset")
	}
	return g
}

// TestGrantIndex checks that after random insertions and removals, a lookup yields every matching
// grant once, in order, and only grants that include the operation.
func TestGrantIndex(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var x keyengine.GrantIndex
		there := map[string]*keyengine.Grant{}
		for range rapid.IntRange(0, 30).Draw(t, "changes") {
			id := fmt.Sprintf("%02d", rapid.IntRange(0, 20).Draw(t, "id"))
			if rapid.IntRange(0, 2).Draw(t, "remove") == 0 {
				x.Remove(id)
				delete(there, id)
				continue
			}
			g := generateGrant(t)
			x.Put(id, g)
			there[id] = g
		}
		query := keyengine.GrantQuery{Operation: rapid.SampledFrom([]string{"Encrypt", "DescribeKey", "CreateGrant", "EnableKey"}).Draw(t, "op"), Context: map[string]string{}}
		for _, p := range generatePairs(t, "context") {
			query.Context[p.Name] = p.Value
		}
		if query.Operation == "CreateGrant" {
			query.Child = generateGrant(t)
		}
		var want []string
		for id, g := range there {
			if g.Allows(query.Operation, query.Context) && (query.Child == nil || g.CanDelegate(query.Child)) {
				want = append(want, id)
			}
		}
		got := slices.Collect(x.Candidates(query))
		if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != len(got) {
			t.Fatalf("IDs are not sorted and unique: %v", got)
		}
		for _, id := range want {
			if !slices.Contains(got, id) {
				t.Fatalf("%+v fits %+v and is not among %v", *there[id], query, got)
			}
		}
		for _, id := range got {
			if g := there[id]; g == nil || !slices.Contains(g.Operations, query.Operation) {
				t.Fatalf("%s was removed or lacks operation %s: %+v", id, query.Operation, g)
			}
		}
		if x.Len() != len(there) {
			t.Fatalf("%d grants, want %d", x.Len(), len(there))
		}
		for id := range there {
			x.Remove(id)
		}
		if x.Len() != 0 || x.Size() != 0 || len(slices.Collect(x.Candidates(query))) != 0 {
			t.Fatalf("emptied index still has %d grants and %d bytes", x.Len(), x.Size())
		}
	})
}

// TestGrantIndexIsSelective checks that a lookup among 200 grants with distinct constraints yields
// at most two candidates.
func TestGrantIndexIsSelective(t *testing.T) {
	for name, constrain := range map[string]func(n int) keyengine.Grant{
		"equals": func(n int) keyengine.Grant {
			return keyengine.Grant{Equals: []keyengine.Pair{{Name: "id", Value: fmt.Sprint(n)}, {Name: "tenant", Value: "t"}}}
		},
		"a subset with a pair in common": func(n int) keyengine.Grant {
			return keyengine.Grant{Subset: []keyengine.Pair{{Name: "id", Value: fmt.Sprint(n)}, {Name: "tenant", Value: "t"}}}
		},
		"a service that calls for one of its customers": func(n int) keyengine.Grant {
			return keyengine.Grant{Grantee: logs, SourceARN: orders + fmt.Sprint(n)}
		},
		"another operation": func(n int) keyengine.Grant {
			if n == 77 {
				return keyengine.Grant{}
			}
			return keyengine.Grant{Operations: []string{"Decrypt"}}
		},
	} {
		var x keyengine.GrantIndex
		for n := range 200 {
			g := constrain(n)
			if g.Operations == nil {
				g.Operations = []string{"Encrypt"}
			}
			x.Put(fmt.Sprintf("%03d", n), &g)
		}
		query := keyengine.GrantQuery{Operation: "Encrypt", Context: map[string]string{"ID": "77", "tenant": "t"}, Source: orders + "77"}
		if got := slices.Collect(x.Candidates(query)); len(got) > 2 || !slices.Contains(got, "077") {
			t.Errorf("%s: the index selected the grants %v, want 077 and at most one more", name, got)
		}
	}
}

// TestGrantIndexCoversEveryOperation checks that the index can find grants for exactly the
// grantable operations.
func TestGrantIndexCoversEveryOperation(t *testing.T) {
	permissions := []string{"ReEncryptFrom", "ReEncryptTo"}
	for op := range kmsapi.Operations() {
		permissions = append(permissions, op.Name)
	}
	for _, op := range permissions {
		held := false
		for _, class := range []keyspec.Class{keyspec.Symmetric, keyspec.Asymmetric} {
			for _, usage := range []string{keyspec.EncryptDecrypt, keyspec.SignVerify, keyspec.MAC, keyspec.KeyAgreement, keyspec.Encapsulation} {
				held = held || keyengine.Grantable(op, class, usage)
			}
		}
		var x keyengine.GrantIndex
		x.Put("1", &keyengine.Grant{Operations: []string{op}})
		if found := len(slices.Collect(x.Candidates(keyengine.GrantQuery{Operation: op}))) == 1; found != held {
			t.Errorf("%s: found %t, can be held %t", op, found, held)
		}
	}
}
