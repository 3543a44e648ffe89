package keyengine

import (
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// ConnectCustomKeyStore is the command that starts connecting a custom key store. The leader
// connects asynchronously and reports the result with [SettleCustomStore].
type ConnectCustomKeyStore struct {
	Request    *kmsapi.ConnectCustomKeyStoreRequest
	ManagerErr *kmsapi.Error // error from the preliminary CloudHSM cluster check
}

func (c ConnectCustomKeyStore) decide(d *draft) (any, error) {
	ref, store, err := d.StoreToConnect(d.facts, c.Request)
	if err != nil {
		return nil, err
	}
	switch {
	case store.Connection.State != Disconnected:
		return new(kmsapi.ConnectCustomKeyStoreResponse), nil
	case c.ManagerErr != nil:
		return nil, c.ManagerErr
	}
	d.startTransition(ref, store, Connecting)
	return new(kmsapi.ConnectCustomKeyStoreResponse), nil
}

// StoreToConnect authorizes a ConnectCustomKeyStore request and returns the store. It fails if the
// store is FAILED or DISCONNECTING.
func (v *View) StoreToConnect(f Facts, in *kmsapi.ConnectCustomKeyStoreRequest) (StoreRef, *CustomStore, error) {
	if err := v.AuthorizeResource(f, "ConnectCustomKeyStore", "*"); err != nil {
		return StoreRef{}, nil, err
	}
	ref, store, err := v.findStore(f, in.CustomKeyStoreId)
	switch {
	case err != nil:
		return ref, nil, err
	case store.Connection.State == Failed:
		return ref, nil, connectionStateError(ref, store, "Disconnect it, then connect it again.")
	case store.Connection.State == Disconnecting:
		return ref, nil, connectionStateError(ref, store, "Wait until it is DISCONNECTED, then connect it.")
	}
	return ref, store, nil
}

// DisconnectCustomKeyStore is the command that disconnects a custom key store, which makes its keys
// unavailable.
type DisconnectCustomKeyStore struct {
	Request *kmsapi.DisconnectCustomKeyStoreRequest
}

func (c DisconnectCustomKeyStore) decide(d *draft) (any, error) {
	if err := d.AuthorizeResource(d.facts, c.Operation(), "*"); err != nil {
		return nil, err
	}
	ref, store, err := d.findStore(d.facts, c.Request.CustomKeyStoreId)
	if err != nil {
		return nil, err
	}
	if s := store.Connection.State; s == Disconnected || s == Disconnecting {
		return nil, connectionStateError(ref, store, "It cannot be disconnected again.")
	}
	d.startTransition(ref, store, Disconnecting)
	return new(kmsapi.DisconnectCustomKeyStoreResponse), nil
}

// startTransition emits the event that starts connecting or disconnecting a custom key store. It
// increments the store's change counter, which makes the results of earlier attempts stale.
func (d *draft) startTransition(ref StoreRef, s *CustomStore, to ConnectionState) {
	d.emit(StoreConnectionChanged{Ref: ref, Connection: Connection{State: to, Change: s.Connection.Change + 1}})
}

// SettleCustomStore is the command that completes a custom key store's connect or disconnect. It is
// ignored if its Change counter shows that a later connect or disconnect has started.
type SettleCustomStore struct {
	Store   StoreRef
	Change  uint32
	Failure string // ConnectionErrorCode; empty on success
}

func (c SettleCustomStore) decide(d *draft) (any, error) {
	store, ok := d.CustomStore(c.Store)
	if !ok || store.Connection.Change != c.Change || !transitioning(store.Connection.State) {
		return nil, nil
	}
	now := Connection{Change: c.Change}
	switch {
	case store.Connection.State == Disconnecting:
	case c.Failure != "":
		now.State, now.Failure = Failed, c.Failure
	default:
		now.State = Connected
	}
	d.emit(StoreConnectionChanged{Ref: c.Store, Connection: now})
	return nil, nil
}

func connectionStateError(ref StoreRef, s *CustomStore, hint string) error {
	return apiError(kmsapi.CustomKeyStoreInvalidStateException,
		"Custom key store %s is %s. %s", ref.ID, s.Connection.State, hint)
}

// storeForNewKey returns the custom key store named by a CreateKey request, after checking that it
// can hold the key. The store is nil if the request names none.
func (v *View) storeForNewKey(f Facts, in *kmsapi.CreateKeyRequest) (ref StoreRef, s *CustomStore, err error) {
	if in.CustomKeyStoreId == nil {
		return ref, nil, nil
	}
	ref, s, err = v.findStore(f, in.CustomKeyStoreId)
	switch {
	case err != nil:
		return ref, nil, err
	case s.Type != string(val(in.Origin)):
		return ref, nil, validationError("Custom key store %s has type %s. Set Origin to the same value.",
			ref.ID, s.Type)
	case s.Connection.State != Connected:
		return ref, nil, connectionStateError(ref, s, "It must be CONNECTED to create keys.")
	}
	if in.XksKeyId != nil {
		if id, used := v.rows.Get(backingKeyRow(ref, *in.XksKeyId)); used {
			return ref, nil, apiError(kmsapi.XksKeyAlreadyInUseException,
				"The external key %s is already associated with KMS key %s.", *in.XksKeyId, id)
		}
	}
	return ref, s, nil
}

// StoreForRandom returns the connected CloudHSM key store named by a GenerateRandom request.
func (v *View) StoreForRandom(f Facts, id *string) (StoreRef, *CustomStore, error) {
	ref, s, err := v.findStore(f, id)
	switch {
	case err != nil:
		return ref, nil, err
	case s.Type != StoreHSM:
		return ref, nil, apiError(kmsapi.UnsupportedOperationException,
			"Custom key store %s has type %s, which does not support GenerateRandom.", ref.ID, s.Type)
	case s.Connection.State != Connected:
		return ref, nil, connectionStateError(ref, s, "It must be CONNECTED to generate random bytes.")
	}
	return ref, s, nil
}

// BackingKey identifies the key in a custom key store that backs a KMS key.
type BackingKey struct {
	Store      StoreRef
	ManagerKey string // key ID in the store's key manager
}

// backing returns the key's backing key and custom key store, or nils if the key is not in a store.
// It fails if the key was deleted concurrently.
func (t *target) backing() (*BackingKey, *CustomStore, error) {
	if !inCustomStore(t.local.Record.Origin) {
		return nil, nil, nil
	}
	key, err := t.parsed()
	if err != nil {
		return nil, nil, err
	}
	s, ok := t.view.CustomStore(key.backing.Store)
	if !ok {
		return nil, nil, t.view.keyNotFound(t.ref)
	}
	return &key.backing, s, nil
}

// BackingKeyOf returns a key's backing key, or nil if the key does not exist or is not in a custom
// key store.
func (v *View) BackingKeyOf(ref Ref) *BackingKey {
	t, err := v.find(ref)
	if err != nil {
		return nil
	}
	key, _, _ := t.backing()
	return key
}

// UsedStore describes a backing key and its custom key store for the audit log. It returns nil if the
// store does not exist.
func (v *View) UsedStore(key BackingKey) *kmsapi.UsedStore {
	s, ok := v.CustomStore(key.Store)
	if !ok {
		return nil
	}
	return &kmsapi.UsedStore{ID: key.Store.ID, Name: s.Name, Cluster: s.Manager.Cluster, BackingKey: key.ManagerKey}
}

// unavailable reports whether the key's custom key store is not connected. An unavailable key can
// still be managed, and shows its stored state again after the store reconnects.
func (t *target) unavailable() bool {
	_, s, _ := t.backing()
	if s == nil || s.Connection.State == Connected {
		return false
	}
	return t.local.State == family.Enabled || t.local.State == family.Disabled
}

// describeStore adds the custom key store fields to the key's metadata.
func (t *target) describeStore(m *kmsapi.KeyMetadata) {
	key, s, _ := t.backing()
	if s == nil {
		return
	}
	m.CustomKeyStoreId = new(key.Store.ID)
	if s.Type == StoreHSM {
		m.CloudHsmClusterId = new(s.Manager.Cluster)
	} else {
		m.XksKeyConfiguration = &kmsapi.XksKeyConfigurationType{Id: new(key.ManagerKey)}
	}
}

// StoresOf returns the IDs of the custom key stores that a cryptographic request uses, with one
// entry for each key that is in a store. A request can name a store directly, name keys, or identify a
// key by its ciphertext.
func (v *View) StoresOf(account string, in kmsapi.Input) (ids []string) {
	if id := kmsapi.Member[*string](in, "CustomKeyStoreId"); id != nil {
		return []string{*id}
	}
	addStoreOf := func(ref Ref) {
		if key := v.BackingKeyOf(ref); key != nil {
			ids = append(ids, key.Store.ID)
		}
	}
	sourceNamed := false // if not, a ciphertext identifies the source key
	for _, field := range [...]string{"KeyId", "SourceKeyId", "DestinationKeyId"} {
		id := kmsapi.Member[*string](in, field)
		if id == nil {
			continue
		}
		sourceNamed = sourceNamed || field != "DestinationKeyId"
		if key, ok := v.KeyNamed(account, *id); ok {
			addStoreOf(Ref{Account: key.Account, KeyID: key.ID})
		}
	}
	blob, err := ciphertext.Parse(kmsapi.Member[[]byte](in, "CiphertextBlob"))
	if !sourceNamed && err == nil {
		addStoreOf(Ref{Account: blob.Key.Account, KeyID: blob.Key.KeyID})
	}
	return ids
}
