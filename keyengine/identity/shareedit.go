package identity

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/strictyaml"
)

// WithShares replaces the shares section of an identity file, preserving the other sections and
// comments. The input may be empty.
func WithShares(text []byte, shares []Share) ([]byte, error) {
	var file yaml.Node
	decoded, err := strictyaml.Decode(text)
	if err != nil {
		return nil, err
	}
	if err := yaml.Unmarshal([]byte(decoded), &file); err != nil {
		return nil, err
	}
	if len(file.Content) == 0 {
		file = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	}
	root := file.Content[0]
	if root.Kind != yaml.MappingNode {
		return nil, errors.New("the file must be a mapping")
	}
	var list yaml.Node
	if err := list.Encode(shares); err != nil {
		return nil, err
	}
	// A mapping's Content alternates keys and values, so a match at an odd index is not a key.
	at := slices.IndexFunc(root.Content, func(n *yaml.Node) bool { return n.Value == "shares" })
	if at < 0 || at%2 != 0 {
		at = len(root.Content)
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: "shares"}, nil)
	}
	root.Content[at+1] = &list
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	if err := errors.Join(e.Encode(&file), e.Close()); err != nil {
		return nil, err
	}
	if _, err := Parse(out.Bytes()); err != nil {
		return nil, fmt.Errorf("these shares would make the identity file invalid: %w", err)
	}
	return out.Bytes(), nil
}

// RemoveFromShares returns the shares that remain after the keys are unshared from the principals.
// If principals is empty, the keys are unshared from everyone.
func RemoveFromShares(shares []Share, keys, principals []string) (left []Share) {
	without := func(list, removed []string) []string {
		return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(removed, s) })
	}
	keep := func(s Share) {
		if len(s.Keys) > 0 && len(s.Principals) > 0 {
			left = append(left, s)
		}
	}
	for _, s := range shares {
		rest := without(s.Keys, keys)
		if len(rest) == len(s.Keys) {
			keep(s)
			continue
		}
		keep(Share{Keys: rest, Principals: s.Principals, Actions: s.Actions})
		if len(principals) > 0 {
			keep(Share{Keys: without(s.Keys, rest), Principals: without(s.Principals, principals), Actions: s.Actions})
		}
	}
	return left
}
