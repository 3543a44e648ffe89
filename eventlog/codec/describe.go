package codec

import (
	"encoding/json"
	"fmt"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
)

// Describe returns an event's name, its key ID (if any) and its content as JSON, for display.
// Events never contain key material, so nothing is redacted.
func Describe(e eventlog.Event) (name, keyID string, content []byte, err error) {
	event, err := Decode(e)
	if err != nil {
		return Name(e), "", nil, err
	}
	var shown any = event
	if fe, ok := event.(keyengine.FamilyEvent); ok {
		shown = fe.Event
	}
	if content, err = json.Marshal(displayValue(shown)); err != nil {
		return Name(e), "", nil, fmt.Errorf("describe %s: %w", Name(e), err)
	}
	return Name(e), KeyOf(event), content, nil
}

// KeyOf returns the ID of the key that an event affects, or "" if it does not affect exactly one
// key.
func KeyOf(e keyengine.Event) string {
	switch e := e.(type) {
	case keyengine.FamilyEvent:
		return e.Ref.KeyID
	case keyengine.KeyCreated:
		return e.KeyID
	case keyengine.MaterialsWrapped:
		return e.KeyID
	case keyengine.KeyMaterialDestroyed:
		return e.KeyID
	case keyengine.DescriptionUpdated:
		return e.KeyID
	case keyengine.PolicyPut:
		return e.KeyID
	case keyengine.TagsChanged:
		return e.KeyID
	case keyengine.AliasCreated:
		return e.KeyID
	case keyengine.AliasUpdated:
		return e.KeyID
	case keyengine.GrantCreated:
		return e.KeyID
	case keyengine.GrantRetired:
		return e.KeyID
	case keyengine.GrantRevoked:
		return e.KeyID
	}
	return ""
}
