package awsjson

import (
	"slices"
	"unicode/utf8"

	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// maxTagValue is the service model's limit on a tag's value, in characters.
const maxTagValue = 256

func isMaterialTag(t kmsapi.Tag) bool {
	return t.TagKey != nil && t.TagValue != nil && *t.TagKey == customkey.MaterialTag
}

// checkMaterialTag rejects custom key material that is too long for a tag. Validation would reject
// it too, but its error quotes the value.
func checkMaterialTag(in kmsapi.Input) error {
	create, ok := in.(*kmsapi.CreateKeyRequest)
	if !ok {
		return nil
	}
	for _, t := range create.Tags {
		if isMaterialTag(t) && utf8.RuneCountInString(*t.TagValue) > maxTagValue {
			return kmsapi.Errorf(kmsapi.ValidationException,
				"The value of tag %s must have at most %d characters. Import a larger key, or put it in a seed file.",
				customkey.MaterialTag, maxTagValue)
		}
	}
	return nil
}

// withoutMaterialTag keeps custom key material out of the audit record of a request that failed
// before it was dispatched. It does not modify in.
func withoutMaterialTag(in kmsapi.Input) kmsapi.Input {
	create, ok := in.(*kmsapi.CreateKeyRequest)
	if !ok {
		return in
	}
	redacted := *create
	redacted.Tags = slices.DeleteFunc(slices.Clone(create.Tags), isMaterialTag)
	return &redacted
}
