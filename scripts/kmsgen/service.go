package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// verbs maps the leading verb of an operation name to its kmsapi.Kind. The service model does not
// mark mutations, so new verbs must be added here.
var verbs = map[string]string{
	"Describe":    "Metadata",
	"Get":         "Metadata",
	"List":        "Metadata",
	"Decapsulate": "DataPlane",
	"Decrypt":     "DataPlane",
	"Derive":      "DataPlane",
	"Encapsulate": "DataPlane",
	"Encrypt":     "DataPlane",
	"Generate":    "DataPlane",
	"ReEncrypt":   "DataPlane",
	"Sign":        "DataPlane",
	"Verify":      "DataPlane",
	"Cancel":      "Mutation",
	"Connect":     "Mutation",
	"Create":      "Mutation",
	"Delete":      "Mutation",
	"Disable":     "Mutation",
	"Disconnect":  "Mutation",
	"Enable":      "Mutation",
	"Import":      "Mutation",
	"Put":         "Mutation",
	"Replicate":   "Mutation",
	"Retire":      "Mutation",
	"Revoke":      "Mutation",
	"Rotate":      "Mutation",
	"Schedule":    "Mutation",
	"Tag":         "Mutation",
	"Untag":       "Mutation",
	"Update":      "Mutation",
}

// kindOf returns the kmsapi.Kind of the longest verb that is a prefix of the operation name.
func kindOf(name string) (string, error) {
	kind, length := "", 0
	for verb, k := range verbs {
		if strings.HasPrefix(name, verb) && len(verb) > length {
			kind, length = k, len(verb)
		}
	}
	if kind == "" {
		return "", fmt.Errorf("operation %s has an unknown verb: add it to the verbs table", name)
	}
	return kind, nil
}

// service generates the operation table, sorted by name for the binary search in kmsapi.Lookup.
func (g *generator) service(out *bytes.Buffer) error {
	fmt.Fprintf(out,
		"// TargetPrefix is the service name in the X-Amz-Target header, whose value is PREFIX.OPERATION.\n")
	fmt.Fprintf(out, "const TargetPrefix = %q\n\n", g.Metadata.TargetPrefix)
	fmt.Fprintf(out,
		"// operations lists all operations, sorted by name. It is read-only.\nvar operations = [...]Operation{\n")
	for _, name := range slices.Sorted(slices.Values(g.Operations.names)) {
		op := g.Operations.by[name]
		kind, err := kindOf(name)
		if err != nil {
			return err
		}
		output := "struct{}"
		if op.Output != nil {
			output = op.Output.Shape
		}
		fmt.Fprintf(out,
			"operation[%s, %s](%q, %s, %q", op.Input.Shape, output, name, kind, g.Pagination.by[name].Result)
		for _, e := range op.Errors {
			fmt.Fprintf(out, ", %s", e.Shape)
		}
		fmt.Fprintf(out, "),\n")
	}
	fmt.Fprintf(out, "}\n")
	return nil
}
