package seed

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// encode returns keys as a seed file that Parse reads back exactly. It does not use the YAML
// library's encoder, which writes some strings, such as "\tx\ny", in a form that cannot be parsed.
func encode(keys []Key) []byte {
	if len(keys) == 0 {
		return []byte("keys: []\n")
	}
	var e encoder
	e.line(0, "keys:")
	for i := range keys {
		k := &keys[i]
		e.line(1, "- keyId: %s", scalar(k.ID))
		e.field(2, "region", k.Region)
		e.field(2, "accountId", k.Account)
		e.field(2, "managedAlias", k.managedAlias)
		e.field(2, "keySpec", text(k.Create.KeySpec))
		e.field(2, "keyUsage", text(k.Create.KeyUsage))
		e.field(2, "origin", text(k.Create.Origin))
		e.field(2, "material", hex.EncodeToString(k.Material))
		e.member(2, k.member())
		if k.RotationDays != 0 {
			e.line(2, "rotationPeriodInDays: %d", k.RotationDays)
		}
		if len(k.Replicas) > 0 {
			e.line(2, "replicas:")
		}
		for _, x := range k.Replicas {
			e.line(3, "- region: %s", scalar(x.Region))
			e.member(4, x.member())
		}
	}
	return e.Bytes()
}

type encoder struct{ bytes.Buffer }

// line writes a line that is indented by depth levels.
func (e *encoder) line(depth int, format string, args ...any) {
	e.WriteString(strings.Repeat("  ", depth))
	fmt.Fprintf(e, format+"\n", args...)
}

// field writes a string field unless it is empty.
func (e *encoder) field(depth int, name, value string) {
	if value != "" {
		e.line(depth, "%s: %s", name, scalar(value))
	}
}

// member writes, as YAML indented by depth, the settings that a primary or replica has in its own Region.
func (e *encoder) member(depth int, m member) {
	e.field(depth, "description", text(m.description))
	if m.disabled {
		e.line(depth, "disabled: true")
	}
	if m.pendingImport {
		e.line(depth, "pendingImport: true")
	}
	if m.pendingDeletion {
		e.line(depth, "pendingDeletion: true")
	}
	if len(m.aliases) > 0 {
		e.line(depth, "aliases: %s", flowList(m.aliases))
	}
	tags := map[string]string{}
	for _, tag := range m.tags {
		tags[text(tag.TagKey)] = text(tag.TagValue)
	}
	e.pairs(depth, "tags", tags)
	// Write the policy as a readable YAML block if all its characters survive that, or else as one scalar.
	if policy := text(m.policy); literalPolicy.MatchString(policy) {
		e.line(depth, "policy: |-")
		for line := range strings.SplitSeq(policy, "\n") {
			e.line(depth+1, "%s", line)
		}
	} else {
		e.field(depth, "policy", policy)
	}
	if len(m.grants) > 0 {
		e.line(depth, "grants:")
	}
	for _, g := range m.grants {
		e.grant(depth+2, g) // one level for the list item's dash, and one for its fields
	}
}

func (e *encoder) grant(depth int, r *kmsapi.CreateGrantRequest) {
	start := e.Len()
	e.field(depth, "name", text(r.Name))
	e.field(depth, "granteePrincipal", text(r.GranteePrincipal))
	e.field(depth, "granteeServicePrincipal", text(r.GranteeServicePrincipal))
	e.field(depth, "retiringPrincipal", text(r.RetiringPrincipal))
	e.field(depth, "retiringServicePrincipal", text(r.RetiringServicePrincipal))
	e.line(depth, "operations: %s", flowList(r.Operations))
	if c := r.Constraints; c != nil {
		e.pairs(depth, "encryptionContextEquals", c.EncryptionContextEquals)
		e.pairs(depth, "encryptionContextSubset", c.EncryptionContextSubset)
		e.field(depth, "sourceArn", text(c.SourceArn))
	}
	e.Bytes()[start+2*(depth-1)] = '-' // the first field, whichever it is, starts the list item
}

// maxImplicitKey stays below the 1,024 characters that YAML allows for a key without a leading "?".
const maxImplicitKey = 1000

func (e *encoder) pairs(depth int, name string, pairs map[string]string) {
	if len(pairs) > 0 {
		e.line(depth, "%s:", name)
	}
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		written := scalar(key)
		if len(written) > maxImplicitKey {
			e.line(depth+1, "? %s", written)
			written = ""
		}
		e.line(depth+1, "%s: %s", written, scalar(pairs[key]))
	}
}

func flowList[T ~string](items []T) string {
	written := make([]string, len(items))
	for i, item := range items {
		written[i] = scalar(string(item))
	}
	return "[" + strings.Join(written, ", ") + "]"
}

var (
	// plainScalar matches strings without any character that YAML treats as syntax.
	plainScalar = regexp.MustCompile(`^[A-Za-z0-9](?:[ :]*[\w./@=+-])*$`)
	// literalPolicy matches JSON objects of printable ASCII without escapes, which are safe in a literal block.
	literalPolicy = regexp.MustCompile(`^\{[\n -\[\]-~]*\}$`)
)

// scalar returns s as a YAML scalar on one line. Go's escapes are a subset of YAML's, and they leave
// no control character or unusual space for a terminal or an editor to alter.
func scalar(s string) string {
	unquoted := yaml.Node{Kind: yaml.ScalarNode, Value: s}
	if !plainScalar.MatchString(s) || strings.Contains(s, ": ") || unquoted.ShortTag() != "!!str" {
		return strconv.Quote(s)
	}
	return s
}

// printable escapes s for a YAML comment. It is stricter than escape.Line, because YAML also rejects
// noncharacters such as U+FFFF.
func printable(s string) string {
	var b strings.Builder
	for _, r := range s {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
