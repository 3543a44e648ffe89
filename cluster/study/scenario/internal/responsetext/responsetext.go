// Package responsetext describes a successful KMS response in a few lines, as the answer to a scenario's "ask".
//
// One rule covers every operation: fields appear as Name=value in the order of the service model, and each entry of a
// list has its own line. Key metadata, policies and aliases have their own forms. The content of a blob never
// appears, so the text has no plaintext.
package responsetext

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	maxEntries   = 50 // of a list
	opaquePrefix = 8  // characters shown of a token, or of the ID of a grant or key material
)

// Lines describes the JSON output of an operation. A value that is in vars appears as the variable's name.
func Lines(operation string, output []byte, vars map[string]any) []string {
	d := &describer{vars: vars}
	var fields []string
	op, _ := kmsapi.Lookup(operation)
	if response := op.ReadOutput(output); response != nil {
		fields = d.fields(reflect.ValueOf(response).Elem())
	}
	if len(fields) > 0 {
		return append([]string{"success: " + strings.Join(fields, " ")}, d.lines...)
	}
	if op.ReadOnly() && len(d.lines) > 0 {
		return d.lines
	}
	return append([]string{"success"}, d.lines...)
}

type describer struct {
	vars  map[string]any
	lines []string // for the fields that need lines of their own
}

// fields returns a structure's fields as Name=value, apart from those that it adds to d.lines.
func (d *describer) fields(structure reflect.Value) (pairs []string) {
	for field, v := range structure.Fields() {
		if v.IsZero() { // absent
			continue
		}
		v = reflect.Indirect(v)
		metadata, isMetadata := reflect.TypeAssert[kmsapi.KeyMetadata](v)
		aliases, isAliases := reflect.TypeAssert[[]kmsapi.AliasListEntry](v)
		switch {
		case isUnremarkable(field.Name, v):
		case isMetadata:
			d.addKey(field.Name, metadata)
		case isAliases:
			d.addAliases(aliases)
		case strings.HasSuffix(field.Name, "Policy"):
			d.addPolicy(field.Name, v.String())
		case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct:
			d.addList(field.Name, v)
		default:
			pairs = append(pairs, field.Name+"="+d.value(field.Name, v))
		}
	}
	return pairs
}

// isUnremarkable reports whether a field repeats another one, or has the value that nearly every response has.
func isUnremarkable(name string, v reflect.Value) bool {
	switch name {
	case "AliasArn", "CustomerMasterKeySpec", "IssuingAccount", "GrantCount":
		return true
	case "Truncated":
		return !v.Bool()
	case "PolicyName":
		return v.String() == "default"
	}
	return isEnum(v) && slices.Contains([]string{"SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT", "AWS_KMS"}, v.String())
}

func isEnum(v reflect.Value) bool {
	return v.Kind() == reflect.String && v.Type() != reflect.TypeFor[string]()
}

// value formats the value of the named field in shorthand.
func (d *describer) value(name string, v reflect.Value) string {
	var parts []string
	switch x := v.Interface().(type) {
	case []byte:
		text := view.Count(len(x), "byte")
		if slices.Contains([]string{"PublicKey", "Signature", "Mac"}, name) { // not secret, and compared across Regions
			text += fmt.Sprintf(", SHA-256 %.4x…", sha256.Sum256(x))
		}
		return d.nameOr(base64.StdEncoding.EncodeToString(x), "("+text+")")
	case string:
		if isOpaque(name) && len(x) > opaquePrefix {
			return d.nameOr(x, x[:opaquePrefix]+"…")
		}
		return quote(language.Abbreviate(x, d.vars))
	case map[string]string:
		for _, key := range slices.Sorted(maps.Keys(x)) {
			parts = append(parts, quote(key)+"="+quote(language.Abbreviate(x[key], d.vars)))
		}
		return "{" + strings.Join(parts, ",") + "}"
	}

	switch v.Kind() {
	case reflect.Struct:
		return "{" + strings.Join(d.fields(v), ",") + "}"
	case reflect.Slice:
		for _, element := range v.Seq2() {
			parts = append(parts, d.value(name, element))
		}
		return "[" + strings.Join(parts, ",") + "]"
	}
	return fmt.Sprint(v.Interface())
}

// isOpaque reports whether the named field has a long value that a reader would only compare.
func isOpaque(name string) bool {
	return strings.HasSuffix(name, "KeyMaterialId") ||
		slices.Contains([]string{"GrantId", "GrantToken", "NextMarker", "TrustAnchorCertificate"}, name)
}

// nameOr returns the name of a variable that holds exactly the value, or else fallback.
func (d *describer) nameOr(value, fallback string) string {
	for _, name := range slices.Sorted(maps.Keys(d.vars)) {
		if d.vars[name] == value {
			return name
		}
	}
	return fallback
}

// quote quotes text that would otherwise be invisible, or look like several fields.
func quote(text string) string {
	quoted := strconv.Quote(text)
	if text == "" || strings.ContainsAny(quoted, ` \,=[]{}`) {
		return quoted
	}
	return text
}

func (d *describer) addList(name string, list reflect.Value) {
	if list.Len() == 0 {
		d.lines = append(d.lines, name+": none")
		return
	}
	d.lines = append(d.lines, fmt.Sprintf("%s: %d", name, list.Len()))
	for i := range min(list.Len(), maxEntries) {
		entry := d.fields(list.Index(i))
		d.lines = append(d.lines, "  "+strings.Join(entry, " "))
	}
	if more := list.Len() - maxEntries; more > 0 {
		d.lines = append(d.lines, fmt.Sprintf("  and %d more, which --responses shows", more))
	}
}

// addAliases lists aliases, but only counts those that every Region reserves for AWS services and that have no key.
func (d *describer) addAliases(all []kmsapi.AliasListEntry) {
	used := slices.DeleteFunc(slices.Clone(all), func(a kmsapi.AliasListEntry) bool { return a.TargetKeyId == nil })
	d.addList("Aliases", reflect.ValueOf(used))
	if reserved := len(all) - len(used); reserved > 0 {
		d.lines = append(d.lines, fmt.Sprintf("  besides %d in alias/aws/ that have no key", reserved))
	}
}

// addKey describes a key's state and Regions, and then the properties that can differ between keys.
func (d *describer) addKey(name string, m kmsapi.KeyMetadata) {
	line := fmt.Sprintf("%s is %s", d.nameOr(*m.KeyId, d.nameOr(*m.Arn, *m.KeyId)), *m.KeyState)
	if name == "ReplicaKeyMetadata" { // not the key in the Region that responded
		line = "the new replica of " + line
	}
	if c := m.MultiRegionConfiguration; c != nil {
		var replicas []string
		for _, replica := range c.ReplicaKeys {
			replicas = append(replicas, *replica.Region)
		}
		if len(replicas) == 0 {
			replicas = []string{"none"}
		}
		line += fmt.Sprintf(" %s; primary: %s; replicas: %s",
			*c.MultiRegionKeyType, *c.PrimaryKey.Region, strings.Join(replicas, ", "))
	} else {
		line += ", single-Region"
	}

	properties := d.fields(reflect.ValueOf(kmsapi.KeyMetadata{
		Description:                 m.Description,
		KeyUsage:                    m.KeyUsage,
		KeySpec:                     m.KeySpec,
		Origin:                      m.Origin,
		CustomKeyStoreId:            m.CustomKeyStoreId,
		DeletionDate:                m.DeletionDate,
		PendingDeletionWindowInDays: m.PendingDeletionWindowInDays,
		ValidTo:                     m.ValidTo,
		CurrentKeyMaterialId:        m.CurrentKeyMaterialId,
	}))
	d.lines = append(d.lines, line, strings.Join(properties, " "))
}

// addPolicy lists the statements of a policy, each as one line of JSON.
func (d *describer) addPolicy(name, text string) {
	var policy struct{ Statement []json.RawMessage }
	if json.Unmarshal([]byte(text), &policy) != nil { // a single statement need not be in a list
		policy.Statement = []json.RawMessage{[]byte(text)}
	}
	d.lines = append(d.lines, name+":")
	for _, statement := range policy.Statement {
		var line bytes.Buffer
		if err := json.Compact(&line, statement); err != nil {
			line.Write(statement)
		}
		d.lines = append(d.lines, "  "+language.Abbreviate(line.String(), d.vars))
	}
}
