package region

import (
	"context"
	"encoding/base64"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// CreateKey tags that let a client choose a key's ID and material, for compatibility with other KMS
// emulators.
const (
	tagID       = "_custom_id_"
	tagMaterial = "_custom_key_material_" // value is base64
)

// extractCustomTags removes the custom key ID and material tags from the request and returns their
// values, so that the material is never stored as a tag or audited. It does nothing unless
// Config.Choosable is set.
func (st *state) extractCustomTags(in *kmsapi.CreateKeyRequest) (id string, material *string) {
	if !st.Choosable {
		return "", nil
	}
	var rest []kmsapi.Tag
	for _, t := range in.Tags {
		switch {
		case t.TagKey == nil || t.TagValue == nil:
			rest = append(rest, t)
		case *t.TagKey == tagID:
			id = *t.TagValue
		case *t.TagKey == tagMaterial:
			material = t.TagValue
		default:
			rest = append(rest, t)
		}
	}
	in.Tags = rest
	return id, material
}

// createCustomKey creates a key with a client-chosen ID and base64-encoded material. An empty id or
// nil material is generated as usual.
func (w *writer) createCustomKey(ctx context.Context, call *kmsapi.Call, in *kmsapi.CreateKeyRequest, id string, encoded *string) (*kmsapi.CreateKeyResponse, error) {
	var material []byte
	if encoded != nil {
		var err error
		if material, err = base64.StdEncoding.DecodeString(*encoded); err != nil || len(material) == 0 {
			return nil, kmsapi.Errorf(kmsapi.ValidationException, "The value of tag %s must be base64-encoded key material.", tagMaterial)
		}
		defer clear(material)
	}
	if id == "" {
		generated, err := w.newKeyID(call.Caller.Account, in.MultiRegion)
		if err != nil {
			return nil, err
		}
		id = generated
	}
	created, err := w.seed(ctx, call, SeedKey{Request: in, KeyID: id, Material: material})
	if err == nil && created == nil {
		err = kmsapi.Errorf(kmsapi.AlreadyExistsException, "Key ID %s, requested by tag %s, belongs to an existing or deleted key. Choose another ID.", id, tagID)
	}
	return created, err
}
