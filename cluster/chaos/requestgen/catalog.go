package requestgen

import (
	"reflect"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Kinds lists every [Kind].
var Kinds = []Kind{Symmetric, Imported, Signing, MAC, Agreement, KEM}

// Suits reports whether an operation is specific to the kind, as Sign is to Signing. Operations that accept any key,
// such as TagResource, suit only Symmetric.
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

// Prerequisite returns the operation that must precede the given one, such as Encrypt for Decrypt. It returns "" if
// there is none, or if its output is already saved.
func (k *Key) Prerequisite(operation string) string {
	needs, ok := prerequisites[operation]
	if !ok || k.value(needs.field, 0) != "" {
		return ""
	}
	return needs.producer
}

// Variants returns the default variant, followed by those that can change whether op succeeds.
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
