package main

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// types generates the enum and struct types.
func (g *generator) types(out *bytes.Buffer) error {
	fmt.Fprintf(out, "// Enumerations of the service model.\ntype (\n")
	g.Shapes.each(func(name string, s shape) {
		if len(s.Enum) > 0 {
			fmt.Fprintf(out, "%s string\n", name)
		}
	})
	fmt.Fprintf(out, ")\n\n")
	var failure error
	g.Shapes.each(func(name string, s shape) {
		switch {
		case slices.Contains(enumsWithConstants, name):
			writeValues(out, name, s)
		case s.Type == "structure" && !s.Exception:
			if err := g.writeStruct(out, name, s); err != nil && failure == nil {
				failure = err
			}
		}
	})
	for _, name := range slices.Sorted(maps.Keys(g.inputs)) {
		fmt.Fprintf(out, "func (x *%s) UnmarshalJSON(body []byte) error { return decode(body, x) }\n\n", name)
	}
	return failure
}

// enumsWithConstants lists the enums whose values are generated as Go constants, because the
// project refers to them by name.
var enumsWithConstants = []string{
	"DataKeyPairSpec", "DataKeySpec", "EncryptionAlgorithmSpec", "ImportState",
	"KeyLastUsageTrackingOperation", "KeySpec", "KeyState",
	"MultiRegionKeyType", "SigningAlgorithmSpec",
}

func writeValues(out *bytes.Buffer, name string, s shape) {
	fmt.Fprintf(out, "// Values of %s.\nconst (\n", name)
	for _, value := range s.Enum {
		fmt.Fprintf(out, "%s %s = %q\n", name+constantName(value), name, value)
	}
	fmt.Fprintf(out, ")\n\n")
}

// constantName converts an enum value to a Go name as aws-sdk-go-v2 does: RSA_2048 becomes Rsa2048,
// and CamelCase values are unchanged.
func constantName(value string) string {
	if !strings.ContainsAny(value, "_-") && value != strings.ToUpper(value) {
		return value
	}
	var name strings.Builder
	for part := range strings.FieldsFuncSeq(value, func(r rune) bool { return r == '_' || r == '-' }) {
		name.WriteString(part[:1] + strings.ToLower(part[1:]))
	}
	return name.String()
}

// writeStruct generates the Go struct for a structure shape. The field tags "shape" and "required"
// tell request validation which constraints apply.
func (g *generator) writeStruct(out *bytes.Buffer, name string, s shape) error {
	switch {
	case g.inputs[name] != "":
		fmt.Fprintf(out, "// %s is the input of %s.\n", name, g.inputs[name])
	case g.output[name] != "":
		fmt.Fprintf(out, "// %s is the output of %s.\n", name, g.output[name])
	default:
		fmt.Fprintf(out, "// %s is a structure of the service model.\n", name)
	}
	fmt.Fprintf(out, "type %s struct {", name)
	if len(s.Members.names) > 0 {
		fmt.Fprintln(out)
	}
	var firstErr error
	s.Members.each(func(member string, r ref) {
		const isField = true // a scalar or struct becomes a pointer
		typ, err := g.goType(r.Shape, isField)
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("%s.%s: %w", name, member, err)
		}
		tags := `json:",omitzero"`
		if slices.Contains(g.requestShapes, name) && g.constrained(r.Shape) {
			tags += fmt.Sprintf(` shape:%q`, r.Shape)
		}
		if slices.Contains(s.Required, member) {
			tags += ` required:"true"`
		}
		fmt.Fprintf(out, "%s %s `%s`\n", member, typ, tags)
	})
	for _, member := range unpublished(name) {
		fmt.Fprintf(out, "%s `json:\",omitzero\"` // returned by AWS but missing from the service model\n", member)
	}
	fmt.Fprintf(out, "}\n\n")
	return firstErr
}

// unpublished returns the declarations of response fields that AWS sends but the service model
// lacks. SDKs drop them, but clients that read the raw JSON see them.
func unpublished(output string) []string {
	switch output {
	case "ReEncryptResponse":
		return []string{"SourceKeyOrigin *OriginType", "DestinationKeyOrigin *OriginType"}
	case "ListGrantsResponse":
		return []string{"GrantCount *int32"}
	case "GetPublicKeyResponse", "SignResponse", "VerifyResponse", "GenerateMacResponse", "VerifyMacResponse",
		"GenerateDataKeyResponse", "GenerateDataKeyWithoutPlaintextResponse",
		"GenerateDataKeyPairResponse", "GenerateDataKeyPairWithoutPlaintextResponse",
		"DecryptResponse", "CreateGrantResponse":
		return []string{"KeyOrigin *OriginType"}
	}
	return nil
}

// goType returns the Go type of a shape. If member is set, scalars and structs become pointers, to
// distinguish an absent field from a zero one.
func (g *generator) goType(name string, member bool) (string, error) {
	s := g.Shapes.by[name]
	pointer := ""
	if member {
		pointer = "*"
	}
	switch {
	case len(s.Enum) > 0, s.Type == "structure":
		return pointer + name, nil
	case s.Type == "string":
		return pointer + "string", nil
	case s.Type == "integer":
		return pointer + "int32", nil
	case s.Type == "boolean":
		return pointer + "bool", nil
	case s.Type == "timestamp":
		return pointer + "Timestamp", nil
	case s.Type == "blob":
		return "[]byte", nil
	case s.Type == "list":
		const isField = false // a list's elements cannot be absent
		element, err := g.goType(s.Member.Shape, isField)
		return "[]" + element, err
	case s.Type == "map" && g.Shapes.by[s.Key.Shape].Type == "string" && g.Shapes.by[s.Value.Shape].Type == "string":
		return "map[string]string", nil
	}
	return "", fmt.Errorf("shape %s has the unknown type %s", name, s.Type)
}
