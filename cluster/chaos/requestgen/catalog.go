package requestgen

import (
	"reflect"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// This file tells a caller what the generator can do with an operation, so that it can try all of that.

// Kinds lists the kinds of key.
var Kinds = []Kind{Symmetric, Imported, Signing, MAC, Agreement, KEM}

// Suits reports whether an operation is one that keys of the kind exist for. Those that work on any key count for
// Symmetric alone.
func (k Kind) Suits(operation string) bool {
	switch operation {
	case kinds[k].encrypt, kinds[k].decrypt:
		return true
	case "GetParametersForImport", "ImportKeyMaterial", "DeleteImportedKeyMaterial":
		return k == Imported
	}
	for _, other := range kinds {
		if operation == other.encrypt || operation == other.decrypt {
			return false
		}
	}
	return k == Symmetric
}

// Prerequisite returns the operation whose response the key still needs for the given one, or "".
func (k *Key) Prerequisite(operation string) string {
	needs, ok := prerequisites[operation]
	if !ok || k.value(needs.field, 0) != "" {
		return ""
	}
	return needs.producer
}

// Variants returns the variants that change whether a request of op succeeds, after the zero one.
func Variants(op *kmsapi.Operation) []Variant {
	variants := []Variant{0}
	switch op.Name {
	case "Decrypt", "ReEncrypt":
		variants = append(variants, NamedKey, Mismatch)
	case "Verify", "VerifyMac":
		variants = append(variants, Mismatch)
	}
	if reflect.ValueOf(op.New()).Elem().FieldByName("DryRun").IsValid() {
		variants = append(variants, DryRun)
	}
	return variants
}
