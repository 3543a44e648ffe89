package identity

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// WithShares replaces the shares section of an identity file, preserving the other sections and
// comments. The input may be empty.
func WithShares(text []byte, shares []Share) ([]byte, error) {
	text, err := strictyaml.Edit(text, func(root *yaml.Node) error {
		return strictyaml.EnsureField(root, "shares").Encode(shares)
	})
	if err != nil {
		return nil, err
	}
	if _, err := Parse(text); err != nil {
		return nil, fmt.Errorf("these shares would make the identity file invalid: %w", err)
	}
	return text, nil
}

// RemoveFromShares returns the shares that remain after the keys are unshared from the principals.
// If principals is empty, the keys are unshared from everyone.
func RemoveFromShares(shares []Share, keys, principals []string) []Share {
	return filterShares(shares, func(a access) bool {
		isNamed := func(principal string) bool { return canonicalPrincipal(principal) == a.principal }
		ends := slices.Contains(keys, a.key) && (len(principals) == 0 || slices.ContainsFunc(principals, isNamed))
		return !ends
	})
}

// EndShares is like [RemoveFromShares], but fails if a principal, or without principals everyone, has no share of the
// keys. The caller would otherwise believe that a share under another name has ended.
func EndShares(shares []Share, keys, principals []string) ([]Share, error) {
	shared := map[string]bool{}
	for a := range accessesOf(shares) {
		if slices.Contains(keys, a.key) {
			shared[a.principal] = true
		}
	}
	if len(shared) == 0 {
		return nil, fmt.Errorf("%s is not shared", strings.Join(keys, ", "))
	}
	for _, name := range principals {
		if !shared[canonicalPrincipal(name)] {
			return nil, fmt.Errorf("the key has no share with %.128q, only with %s",
				name, strings.Join(slices.Sorted(maps.Keys(shared)), ", "))
		}
	}
	return RemoveFromShares(shares, keys, principals), nil
}

// MergeShares applies to current the changes that an identity file's shares had between its versions was and is.
func MergeShares(current, was, is []Share) []Share {
	before, now, after := accessesOf(was), accessesOf(current), accessesOf(is)
	ofFile := filterShares(is, func(a access) bool { return now[a] || !before[a] })
	others := filterShares(current, func(a access) bool { return !before[a] && !after[a] })
	return append(ofFile, others...)
}

// An access is the part of a share that concerns one key and one principal.
type access struct{ key, principal, actions string }

func (s Share) access(key, principal string) access {
	actions := slices.Sorted(slices.Values(s.Actions))
	return access{key, canonicalPrincipal(principal), strings.Join(actions, " ")}
}

func accessesOf(shares []Share) map[access]bool {
	all := map[access]bool{}
	for _, s := range shares {
		for _, key := range s.Keys {
			for _, principal := range s.Principals {
				all[s.access(key, principal)] = true
			}
		}
	}
	return all
}

// filterShares returns the accesses for which keep is true. It splits a share whose keys keep different principals.
func filterShares(shares []Share, keep func(access) bool) (kept []Share) {
	for _, s := range shares {
		var parts []Share
		for _, key := range s.Keys {
			dropped := func(principal string) bool { return !keep(s.access(key, principal)) }
			principals := slices.DeleteFunc(slices.Clone(s.Principals), dropped)
			i := slices.IndexFunc(parts, func(part Share) bool { return slices.Equal(part.Principals, principals) })
			switch {
			case i >= 0:
				parts[i].Keys = append(parts[i].Keys, key)
			case len(principals) > 0:
				parts = append(parts, Share{Keys: []string{key}, Principals: principals, Actions: s.Actions})
			}
		}
		kept = append(kept, parts...)
	}
	return kept
}

// canonicalPrincipal returns the account ID for the ARN of a root user, which means the same, and otherwise name.
func canonicalPrincipal(name string) string {
	if p, err := arn.ParsePrincipal(name); err == nil && p.Resource == "root" {
		return p.Account
	}
	return name
}
