package keyengine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Limits on a grant's encryption context constraints.
const (
	maxConstraintPairs = 8
	maxConstraintChars = 384  // per value
	maxConstraintBytes = 8192 // all names and values; also the limit for an encryption context
)

// Pair is one encryption context entry in a grant constraint.
type Pair struct {
	_     struct{} `cbor:",toarray"`
	Name  string
	Value string
}

// grantConstraints validates a grant's encryption context constraints and returns them as sorted
// pairs.
func grantConstraints(in *kmsapi.GrantConstraints, spec keyspec.Spec) (equals, subset []Pair, err error) {
	if in == nil {
		return nil, nil, nil
	}
	switch { // treat an empty map as absent, since some clients always send both
	case len(in.EncryptionContextEquals) > 0 && len(in.EncryptionContextSubset) > 0:
		return nil, nil, validationError("More than one constraint supplied")
	case len(in.EncryptionContextEquals)+len(in.EncryptionContextSubset) > 0 && spec.Class != keyspec.Symmetric:
		return nil, nil, validationError(
			"EncryptionContext is supported only when creating a grant for a symmetric encryption KMS key.",
		)
	}
	if equals, err = constraintPairs(in.EncryptionContextEquals); err != nil {
		return nil, nil, err
	}
	subset, err = constraintPairs(in.EncryptionContextSubset)
	return equals, subset, err
}

func constraintPairs(context map[string]string) ([]Pair, error) {
	if len(context) > maxConstraintPairs {
		return nil, validationError("A grant constraint may have at most %d encryption context pairs.",
			maxConstraintPairs)
	}
	size := 0
	for name, value := range context {
		size += len(name) + len(value)
		if utf8.RuneCountInString(value) > maxConstraintChars {
			return nil, validationError(
				"An encryption context value in a grant constraint may have at most %d characters.", maxConstraintChars,
			)
		}
	}
	if size > maxConstraintBytes {
		return nil, validationError("A grant constraint may have at most %d bytes.", maxConstraintBytes)
	}
	return pairsOf(context), nil
}

// pairsOf converts an encryption context to sorted pairs.
func pairsOf(context map[string]string) []Pair {
	var pairs []Pair
	for name, value := range context {
		pairs = append(pairs, Pair{Name: name, Value: value})
	}
	slices.SortFunc(pairs, comparePairs)
	return pairs
}

func comparePairs(a, b Pair) int {
	return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Value, b.Value))
}

// contextOf converts pairs back to an encryption context map.
func contextOf(pairs []Pair) map[string]string {
	if len(pairs) == 0 {
		return nil
	}
	context := map[string]string{}
	for _, p := range pairs {
		context[p.Name] = p.Value
	}
	return context
}

// Allows reports whether the grant covers op with this encryption context. It does not check the
// grantee, nor whether a grant requested with CreateGrant stays within this grant's permissions.
func (g *Grant) Allows(op string, context map[string]string) bool {
	if !slices.Contains(g.Operations, op) {
		return false
	}
	return !takesContext(op) || g.matches(context)
}

// WhyNot explains why the grant does not allow op with this encryption context. It returns "" if
// the grant allows it.
func (g *Grant) WhyNot(op string, context map[string]string) string {
	switch {
	case !slices.Contains(g.Operations, op):
		return "the operation " + op + " is not among " + strings.Join(g.Operations, ", ")
	case takesContext(op) && !g.matches(context):
		return "the encryption context does not meet the grant's constraints" +
			showPairs(" EncryptionContextEquals", g.Equals) + showPairs(" EncryptionContextSubset", g.Subset) +
			": it is" + cmp.Or(showPairs("", pairsOf(context)), " empty")
	}
	return ""
}

// showPairs returns label followed by the pairs, or "" if there are none.
func showPairs(label string, pairs []Pair) (text string) {
	for _, p := range pairs {
		text = cmp.Or(text, label) + fmt.Sprintf(" %q=%q", p.Name, p.Value)
	}
	return text
}

// takesContext reports whether a grant's encryption context constraints apply to op.
func takesContext(op string) bool {
	switch op {
	case "DescribeKey", "RetireGrant", "CreateGrant", "GetPublicKey":
		return false
	}
	return true
}

// matches reports whether an encryption context satisfies the grant's constraints. Names are
// compared case-insensitively and values case-sensitively.
func (g *Grant) matches(context map[string]string) bool {
	// One request can be checked against many grants, so a large context is neither copied nor sorted.
	if len(g.Equals) > 0 {
		equal := len(context) == len(g.Equals) && slices.Equal(lowerNames(pairsOf(context)), lowerNames(g.Equals))
		if !equal {
			return false
		}
	}
	for _, p := range g.Subset {
		if !hasPair(context, p) {
			return false
		}
	}
	return true
}

// hasPair reports whether an encryption context contains p, ignoring the case of names.
func hasPair(context map[string]string, p Pair) bool {
	if value, ok := context[p.Name]; ok && value == p.Value {
		return true
	}
	want := strings.ToLower(p.Name)
	for name, value := range context {
		if value == p.Value && strings.ToLower(name) == want {
			return true
		}
	}
	return false
}

// lowerNames returns a sorted copy of pairs with the names in lower case.
func lowerNames(pairs []Pair) []Pair {
	out := slices.Clone(pairs)
	for i := range out {
		out[i].Name = strings.ToLower(out[i].Name)
	}
	slices.SortFunc(out, comparePairs)
	return out
}

// EmptyConstraints returns the encryption context keys, in lower case, that some grant on key constrains
// to the empty string. It reads every grant on the key.
func (v *View) EmptyConstraints(key Ref) map[string]bool {
	names := map[string]bool{}
	for row, value := range v.rows.Scan(grantRow(key, ""), nil) {
		g := decode[Grant](row, value)
		for _, p := range slices.Concat(g.Equals, g.Subset) {
			if p.Value == "" {
				names[strings.ToLower(p.Name)] = true
			}
		}
	}
	return names
}
