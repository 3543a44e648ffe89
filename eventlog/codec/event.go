package codec

import (
	"fmt"
	"reflect"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/format"
)

// maxEventBytes limits the size of an event body. It fits the replicated state of a multi-Region
// key with several dozen pending replicas, each with a 32 KiB policy.
const maxEventBytes = 2 << 20

// familyBody wraps a cross-Region replication event with the account and ID of its key.
type familyBody struct {
	_       struct{} `cbor:",toarray"`
	Account string
	KeyID   string
	Event   canonical.Raw
}

// Encode encodes an event in the oldest version that can represent it. It panics if the event's
// type is missing from the type table or has no feature level, which is a programming error.
func Encode(e keyengine.Event) eventlog.Event {
	if fe, ok := e.(keyengine.FamilyEvent); ok {
		k := kindOf(fe.Event)
		body := familyBody{Account: fe.Ref.Account, KeyID: fe.Ref.KeyID, Event: canonical.Marshal(fe.Event)}
		return eventlog.Event{Type: k.number, Version: k.versionOf(fe.Event), Body: canonical.Marshal(body)}
	}
	k := kindOf(e)
	return eventlog.Event{Type: k.number, Version: k.versionOf(e), Body: canonical.Marshal(e)}
}

func kindOf(e any) kind {
	k, ok := byType[reflect.TypeOf(e)]
	if !ok {
		panic(fmt.Sprintf("codec: event type %T is missing from the type table", e))
	}
	return k
}

// Decode decodes an event. The error wraps format.ErrNewer if this build does not know the event's
// type or version.
func Decode(e eventlog.Event) (keyengine.Event, error) {
	k, ok := byNumber[e.Type]
	if !ok || e.Version == 0 || e.Version > k.newest() {
		return nil, fmt.Errorf("event type %d version %d is not supported by this build: %w",
			e.Type, e.Version, format.ErrNewer)
	}
	if len(e.Body) > maxEventBytes {
		return nil, fmt.Errorf("event %s of %d bytes exceeds the limit of %d", k.name(), len(e.Body), maxEventBytes)
	}
	if k.isFamilyEvent() {
		return decodeFamily(k, e.Body)
	}
	v, err := k.decode(e.Body)
	if err != nil {
		return nil, err
	}
	return v.(keyengine.Event), nil
}

func decodeFamily(k kind, raw canonical.Raw) (keyengine.Event, error) {
	var body familyBody
	if err := canonical.Unmarshal(raw, &body); err != nil {
		return nil, fmt.Errorf("event %s: %w", k.name(), err)
	}
	if !arn.ValidAccount(body.Account) || !arn.ValidKeyID(body.KeyID) {
		return nil, fmt.Errorf("event %s has an invalid account or key ID", k.name())
	}
	v, err := k.decode(body.Event)
	if err != nil {
		return nil, err
	}
	ref := keyengine.Ref{Account: body.Account, KeyID: body.KeyID}
	return keyengine.FamilyEvent{Ref: ref, Event: v.(family.Event)}, nil
}

// decode unmarshals an event body into a new value of k's Go type.
func (k kind) decode(raw canonical.Raw) (any, error) {
	v := reflect.New(reflect.TypeOf(k.example))
	if err := canonical.Unmarshal(raw, v.Interface()); err != nil {
		return nil, fmt.Errorf("event %s: %w", k.name(), err)
	}
	return v.Elem().Interface(), nil
}

// Name returns the display name of the event's type, which is the name of its Go type.
func Name(e eventlog.Event) string {
	if k, ok := byNumber[e.Type]; ok {
		return k.name()
	}
	return fmt.Sprintf("event type %d", e.Type)
}
