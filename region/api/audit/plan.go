package audit

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// planner encodes request and response structs for the audit log. It caches, per type, which fields
// to record.
type planner struct {
	recorded map[string]bool
	plans    map[reflect.Type]*plan
}

func newPlanner() *planner {
	return &planner{recorded: recordedFields(), plans: map[reflect.Type]*plan{}}
}

// plan lists the recorded and withheld fields of a struct type.
type plan struct {
	recorded []recordedField
	withheld []int // indexes of fields that may contain secrets
}

// recordedField is a struct field that appears in audit records.
type recordedField struct {
	field int
	name  string // JSON name in the record
	// fallback is recorded if the request omits the field, because CloudTrail shows the default.
	fallback reflect.Value
}

// fallbackFor returns the default that CloudTrail shows for a request field of type t, if any.
func fallbackFor(t reflect.Type) reflect.Value {
	switch t {
	case reflect.TypeFor[*kmsapi.EncryptionAlgorithmSpec]():
		return reflect.ValueOf(new(kmsapi.EncryptionAlgorithmSpecSymmetricDefault))
	case reflect.TypeFor[*kmsapi.MessageType]():
		return reflect.ValueOf(new(kmsapi.MessageType("RAW")))
	}
	return reflect.Value{}
}

// withDefaults returns the request as CloudTrail shows it: for some operations, a copy with the
// defaults filled in.
func withDefaults(in kmsapi.Input) kmsapi.Input {
	switch sent := in.(type) {
	case *kmsapi.CreateKeyRequest:
		return createKeyWithDefaults(sent)
	case *kmsapi.PutKeyPolicyRequest:
		shown := *sent
		shown.BypassPolicyLockoutSafetyCheck = cmp.Or(sent.BypassPolicyLockoutSafetyCheck, new(false))
		return &shown
	case *kmsapi.ReplicateKeyRequest:
		shown := *sent
		shown.Description = cmp.Or(sent.Description, new(""))
		shown.BypassPolicyLockoutSafetyCheck = cmp.Or(sent.BypassPolicyLockoutSafetyCheck, new(false))
		return &shown
	}
	return in
}

// createKeyWithDefaults also shows the key spec under both of its names.
func createKeyWithDefaults(sent *kmsapi.CreateKeyRequest) kmsapi.Input {
	shown := *sent
	shown.KeySpec = cmp.Or(sent.KeySpec, (*kmsapi.KeySpec)(sent.CustomerMasterKeySpec), new(kmsapi.KeySpec("SYMMETRIC_DEFAULT")))
	shown.CustomerMasterKeySpec = cmp.Or(sent.CustomerMasterKeySpec, (*kmsapi.CustomerMasterKeySpec)(shown.KeySpec))
	shown.Description = cmp.Or(sent.Description, new(""))
	shown.KeyUsage = cmp.Or(sent.KeyUsage, new(kmsapi.KeyUsageType("ENCRYPT_DECRYPT")))
	shown.Origin = cmp.Or(sent.Origin, new(kmsapi.OriginType("AWS_KMS")))
	shown.BypassPolicyLockoutSafetyCheck = cmp.Or(sent.BypassPolicyLockoutSafetyCheck, new(false))
	return &shown
}

// planFor classifies the fields of the request or response struct t, and caches the result. Fields on
// the allowlist p.recorded are shown in audit records, under CloudTrail's names. The others may hold
// secrets, and are listed as withheld so that their values can be redacted from error messages.
func (p *planner) planFor(t reflect.Type) *plan {
	if known, ok := p.plans[t]; ok {
		return known
	}
	built := new(plan)
	p.plans[t] = built // cache first, in case the type is recursive
	isRequest := reflect.PointerTo(t).Implements(reflect.TypeFor[kmsapi.Input]())
	for i := range t.NumField() {
		f := t.Field(i)
		switch {
		case !f.IsExported():
		case f.Type == reflect.TypeFor[[]byte](): // never shown, and no error message quotes a blob
		case p.recorded[f.Name]:
			m := recordedField{field: i, name: strings.ToLower(f.Name[:1]) + f.Name[1:]}
			if isRequest {
				m.fallback = fallbackFor(f.Type) // CloudTrail shows the default of some omitted fields
			}
			if isRequest && f.Name == "CloudHsmClusterId" { // the one name that is not just lowercased
				m.name = "clusterId"
			}
			if recordable(f.Type) { // a field of a type that the encoder does not support is left out
				built.recorded = append(built.recorded, m)
			}
		default:
			built.withheld = append(built.withheld, i)
		}
	}
	return built
}

// appendStruct appends the allowlisted, non-zero fields of the struct v as a JSON object.
func (p *planner) appendStruct(b []byte, v reflect.Value) []byte {
	b = append(b, '{')
	first := true
	for _, m := range p.planFor(v.Type()).recorded {
		f := v.Field(m.field)
		if f.IsZero() {
			f = m.fallback
		}
		if !f.IsValid() {
			continue
		}
		if !first {
			b = append(b, ',')
		}
		first = false
		b = append(b, '"')
		b = append(b, m.name...)
		b = append(b, '"', ':')
		b = p.appendValue(b, f)
	}
	return append(b, '}')
}

// Input rebuilds a request from the parameters in its record. It returns nil for an unknown operation.
func Input(operation string, parameters map[string]any) kmsapi.Input {
	op, ok := kmsapi.Lookup(operation)
	if !ok {
		return nil
	}
	in := op.New()
	for f, value := range reflect.ValueOf(in).Elem().Fields() {
		recorded := parameters[strings.ToLower(f.Name[:1])+f.Name[1:]]
		text, _ := json.Marshal(recorded) // decoded JSON always encodes
		if date, err := time.Parse(time.RFC3339, fmt.Sprint(recorded)); err == nil && f.Name == "ValidTo" {
			value.Set(reflect.ValueOf(new(kmsapi.Timestamp(date.UnixMilli()))))
		} else {
			_ = json.Unmarshal(text, value.Addr().Interface()) // appendValue wrote it from this type
		}
	}
	return in
}

// recordable reports whether appendValue can encode type t. Fields of other types are omitted.
func recordable(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer:
		return recordable(t.Elem())
	case reflect.Map:
		return t == reflect.TypeFor[map[string]string]()
	case reflect.Slice:
		return t.Elem().Kind() != reflect.Uint8 && recordable(t.Elem())
	case reflect.String, reflect.Bool, reflect.Int32, reflect.Struct:
		return true
	case reflect.Int64:
		return t == reflect.TypeFor[kmsapi.Timestamp]()
	}
	return false
}

// appendValue appends v as JSON for an audit record. The type of v must satisfy recordable.
func (p *planner) appendValue(b []byte, v reflect.Value) []byte {
	switch v.Kind() {
	case reflect.Pointer:
		return p.appendValue(b, v.Elem())
	case reflect.Struct:
		return p.appendStruct(b, v)
	case reflect.Slice:
		b = append(b, '[')
		for i := range v.Len() {
			if i > 0 {
				b = append(b, ',')
			}
			b = p.appendValue(b, v.Index(i))
		}
		return append(b, ']')
	case reflect.Map:
		return appendMap(b, v.Interface().(map[string]string))
	case reflect.String:
		return appendText(b, v.String())
	case reflect.Bool:
		return appendBool(b, v.Bool())
	case reflect.Int32:
		return appendInt(b, v.Int())
	}
	// The only other recordable type is kmsapi.Timestamp.
	return appendText(b, time.UnixMilli(v.Int()).UTC().Format(time.RFC3339))
}

// secretsOf appends the strings in those fields of the struct v that the audit log must not record,
// so that they can be redacted from error messages.
func (p *planner) secretsOf(found []string, v reflect.Value) []string {
	plan := p.planFor(v.Type())
	for _, i := range plan.withheld {
		found = textsOf(found, v.Field(i))
	}
	return found
}

// textsOf appends every string reachable from v.
func textsOf(found []string, v reflect.Value) []string {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			found = textsOf(found, v.Elem())
		}
	case reflect.Struct:
		for _, field := range v.Fields() {
			found = textsOf(found, field)
		}
	case reflect.Slice:
		for i := range v.Len() {
			found = textsOf(found, v.Index(i))
		}
	case reflect.String:
		found = append(found, v.String())
	}
	return found
}
