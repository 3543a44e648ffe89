package keyengine

import (
	"iter"

	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// Inspection is a Region's stored state for one key, except usage data, for display to operators.
type Inspection struct {
	Ref     Ref
	Local   *family.MemberState
	Key     *Key     // nil if the key is deleted or was never created in this Region
	Aliases []string // "alias/…", sorted
	Grants  uint64
}

// Inspect returns the stored state of a key, including a deleted one. It returns false if the key
// is unknown.
func (v *View) Inspect(ref Ref) (Inspection, bool) {
	l, ok := v.Family(ref)
	if !ok {
		return Inspection{}, false
	}
	i := Inspection{Ref: ref, Local: l, Grants: counter(v.rows, grantCount(ref)), Aliases: v.AliasesOf(ref)}
	i.Key, _ = load[Key](v.rows, keyRow(ref))
	return i, true
}

// AliasesOf returns the key's alias names in this Region, sorted.
func (v *View) AliasesOf(ref Ref) (names []string) {
	prefix := aliasOfKeyRow(ref, "")
	for row := range v.rows.Scan(prefix, nil) {
		names = append(names, string(row[len(prefix):]))
	}
	return names
}

// WithID returns the keys with the given key ID across all accounts, at most one per account.
func (v *View) WithID(keyID string) (found []Ref) {
	for account := range v.Accounts() {
		ref := Ref{Account: account, KeyID: keyID}
		if _, ok := v.rows.Get(familyRow(ref)); ok {
			found = append(found, ref)
		}
	}
	return found
}

// Accounts yields, in order, the accounts that have or had a key in this Region. It reads one row of each.
func (v *View) Accounts() iter.Seq[string] {
	return func(yield func(string) bool) {
		var after []byte // past the last row of the previous account
		for {
			account := ""
			for row := range v.rows.Scan([]byte(prefixFamily), after) {
				account = parseRef(row[len(prefixFamily):]).Account
				break
			}
			if account == "" || !yield(account) {
				return
			}
			after = familyRow(Ref{Account: account, KeyID: "\xff"})
		}
	}
}

// FamiliesWithPrefix is like [View.Families] for the keys of one account whose IDs start with prefix. It reads
// no others.
func (v *View) FamiliesWithPrefix(account, prefix string) iter.Seq2[Ref, *family.MemberState] {
	return v.families(familyRow(Ref{Account: account, KeyID: prefix}), func([]byte) bool { return true })
}

// ReturnedAt returns the Region time at which a key came back from another Region without its settings, if it still
// has the default policy that it got then. Otherwise it returns 0. Only such a key has no creator.
func (v *View) ReturnedAt(ref Ref) int64 {
	key, ok := load[Key](v.rows, keyRow(ref))
	if !ok || key.CreatedBy != "" || key.Policy != policy.Default(v.place.Partition, ref.Account) {
		return 0
	}
	return key.CreatedAt
}
