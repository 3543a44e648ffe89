package keyengine

import (
	"bytes"
	"fmt"
	"iter"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// A custom key store delegates cryptography to a key manager outside the Region: a CloudHSM cluster
// or an external key store (XKS) proxy. The engine tracks each store's configuration and connection
// state. It never contacts a key manager; the manager's results arrive in commands.

// MaxCustomStores is the maximum number of custom key stores per account and Region.
const MaxCustomStores = 10

// Custom key store types. Each is also the Origin of the keys in such a store.
const (
	StoreHSM      = "AWS_CLOUDHSM"       // a CloudHSM cluster generates and stores the keys
	StoreExternal = "EXTERNAL_KEY_STORE" // an external key manager behind an XKS proxy
)

// inCustomStore reports whether keys with this origin are in a custom key store.
func inCustomStore(origin string) bool { return origin == StoreHSM || origin == StoreExternal }

// StoreRef identifies a custom key store within a Region.
type StoreRef struct {
	Account string `cbor:"1,keyasint"`
	ID      string `cbor:"2,keyasint"` // "cks-…"
}

func (r StoreRef) String() string { return r.Account + "/" + r.ID }

// asKey converts the store's ID to a key reference, so that the code that tracks a key's material
// can also track the store's credential.
func (r StoreRef) asKey() Ref { return Ref{Account: r.Account, KeyID: r.ID} }

// CustomStore is the stored form of a custom key store.
type CustomStore struct {
	Name       string      `cbor:"1,keyasint"`
	Type       string      `cbor:"2,keyasint"` // StoreHSM or StoreExternal
	CreatedAt  int64       `cbor:"3,keyasint"` // Region time, in Unix milliseconds
	Manager    KeyManager  `cbor:"4,keyasint"`
	Credential NewMaterial `cbor:"5,keyasint"` // secret that authenticates to the key manager
	Connection Connection  `cbor:"6,keyasint"`
}

// KeyManager holds the connection settings for a custom key store's CloudHSM cluster or XKS proxy.
type KeyManager struct {
	Cluster         string `cbor:"1,keyasint,omitempty"` // CloudHsmClusterId
	TrustAnchor     string `cbor:"2,keyasint,omitempty"` // PEM certificate
	Endpoint        string `cbor:"3,keyasint,omitempty"` // "https://host"
	Path            string `cbor:"4,keyasint,omitempty"` // "/prefix/kms/xks/v1"
	EndpointService string `cbor:"5,keyasint,omitempty"` // VPC endpoint service; empty if public
	ServiceOwner    string `cbor:"6,keyasint,omitempty"` // account that owns EndpointService
}

// Connection is the state of a custom key store's connection to its key manager.
type Connection struct {
	State   ConnectionState `cbor:"1,keyasint,omitempty"`
	Failure string          `cbor:"2,keyasint,omitempty"` // ConnectionErrorCode if State is Failed
	// Change counts connect and disconnect requests, to detect stale results.
	Change uint32 `cbor:"3,keyasint,omitempty"`
}

// ConnectionState is the ConnectionState of a custom key store in the KMS API.
type ConnectionState uint8

// Connection states. The numeric values are stored and must not change.
const (
	Disconnected ConnectionState = iota
	Connecting
	Connected
	Disconnecting
	Failed
)

var connectionNames = [...]string{"DISCONNECTED", "CONNECTING", "CONNECTED", "DISCONNECTING", "FAILED"}

func (s ConnectionState) String() string {
	if int(s) < len(connectionNames) {
		return connectionNames[s]
	}
	return fmt.Sprintf("ConnectionState(%d)", uint8(s))
}

// Custom key store events.
type (
	// CustomStoreCreated records a new custom key store, initially disconnected.
	CustomStoreCreated struct {
		Ref   StoreRef    `cbor:"1,keyasint"`
		Store CustomStore `cbor:"2,keyasint"`
	}
	// CustomStoreUpdated replaces a custom key store's name, key manager settings and credential.
	CustomStoreUpdated struct {
		Ref        StoreRef    `cbor:"1,keyasint"`
		Name       string      `cbor:"2,keyasint"`
		Manager    KeyManager  `cbor:"3,keyasint"`
		Credential NewMaterial `cbor:"4,keyasint"`
	}
	// StoreConnectionChanged records a custom key store's new connection state.
	StoreConnectionChanged struct {
		Ref        StoreRef   `cbor:"1,keyasint"`
		Connection Connection `cbor:"2,keyasint"`
	}
	// CustomStoreDeleted records the deletion of a custom key store.
	CustomStoreDeleted struct {
		Ref StoreRef `cbor:"1,keyasint"`
	}
)

func (e CustomStoreCreated) evolve(s state) {
	s.raise(RowLeaf, e.Store.Credential.Leaf+1)
	s.put(storeRow(e.Ref), &e.Store)
}

func (e CustomStoreUpdated) evolve(s state) {
	store, ok := load[CustomStore](s, storeRow(e.Ref))
	if !ok {
		return
	}
	if store.Credential != e.Credential {
		s.eraseCredential(e.Ref.asKey(), store.Credential.ID)
		s.raise(RowLeaf, e.Credential.Leaf+1)
	}
	store.Name, store.Manager, store.Credential = e.Name, e.Manager, e.Credential
	s.put(storeRow(e.Ref), store)
}

func (e StoreConnectionChanged) evolve(s state) {
	store, ok := load[CustomStore](s, storeRow(e.Ref))
	if !ok {
		return
	}
	store.Connection = e.Connection
	s.put(storeRow(e.Ref), store)
	if transitioning(e.Connection.State) {
		s.mark(transitioningRow(e.Ref))
	} else {
		s.Delete(transitioningRow(e.Ref))
	}
}

func (e CustomStoreDeleted) evolve(s state) {
	if store, ok := load[CustomStore](s, storeRow(e.Ref)); ok {
		s.eraseCredential(e.Ref.asKey(), store.Credential.ID)
	}
	s.Delete(storeRow(e.Ref))
}

// transitioning reports whether s is Connecting or Disconnecting, the states whose transition the
// Raft leader must complete.
func transitioning(s ConnectionState) bool { return s == Connecting || s == Disconnecting }

func storeRow(r StoreRef) []byte         { return []byte(prefixStore + r.String()) }
func transitioningRow(r StoreRef) []byte { return []byte(prefixTransitioning + r.String()) }

// backingKeyRow returns the index row that maps the ID of a key in a CloudHSM cluster or external
// key store to the KMS key that it backs.
func backingKeyRow(r StoreRef, managerKey string) []byte {
	return []byte(prefixBackingKey + r.String() + "/" + managerKey)
}

// IsStoreRow reports whether row is a custom key store's main row, as opposed to an index row.
func IsStoreRow(row []byte) bool {
	isIndex := bytes.HasPrefix(row, []byte(prefixBackingKey)) || bytes.HasPrefix(row, []byte(prefixTransitioning))
	return bytes.HasPrefix(row, []byte(prefixStore)) && !isIndex
}

// CustomStore returns a custom key store. The result may be shared and must not be modified.
func (v *View) CustomStore(ref StoreRef) (*CustomStore, bool) {
	s, ok := v.decoded(storeRow(ref), decodeAny[CustomStore]).(*CustomStore)
	return s, ok
}

// CustomStores yields an account's custom key stores in ID order. An empty account selects all
// accounts.
func (v *View) CustomStores(account string) iter.Seq2[StoreRef, *CustomStore] {
	prefix := prefixStore
	if account != "" {
		prefix += account + "/"
	}
	return func(yield func(StoreRef, *CustomStore) bool) {
		for k, value := range v.rows.Scan([]byte(prefix), nil) {
			if !IsStoreRow(k) { // index rows sort after the numeric account IDs
				return
			}
			if !yield(parseStore(k[len(prefixStore):]), decode[CustomStore](k, value)) {
				return
			}
		}
	}
}

// TransitioningStores yields the custom key stores that are connecting or disconnecting.
func (v *View) TransitioningStores() iter.Seq[StoreRef] {
	return func(yield func(StoreRef) bool) {
		for k := range v.rows.Scan([]byte(prefixTransitioning), nil) {
			if !yield(parseStore(k[len(prefixTransitioning):])) {
				return
			}
		}
	}
}

func parseStore(tail []byte) StoreRef {
	account, id, _ := strings.Cut(string(tail), "/")
	return StoreRef{Account: account, ID: id}
}

// findStore looks up a custom key store by ID in the caller's account.
func (v *View) findStore(f Facts, id *string) (StoreRef, *CustomStore, error) {
	ref := StoreRef{Account: f.Caller.Account, ID: val(id)}
	if !strings.Contains(ref.ID, "/") { // never valid in an ID, and a separator in row keys
		if s, ok := v.CustomStore(ref); ok {
			return ref, s, nil
		}
	}
	return ref, nil, storeNotFound("id " + val(id))
}

func storeNotFound(which string) error {
	return apiError(kmsapi.CustomKeyStoreNotFoundException,
		"There is no custom key store with the %s in this account and Region.", which)
}

// DescribeCustomKeyStores returns a page of the account's custom key stores. It omits XKS proxy
// access key IDs, which are stored with the encrypted credential.
func (v *View) DescribeCustomKeyStores(
	f Facts, in *kmsapi.DescribeCustomKeyStoresRequest,
) (*kmsapi.DescribeCustomKeyStoresResponse, error) {
	if err := v.AuthorizeResource(f, "DescribeCustomKeyStores", "*"); err != nil {
		return nil, err
	}
	if in.CustomKeyStoreId != nil && in.CustomKeyStoreName != nil {
		return nil, validationError("CustomKeyStoreId and CustomKeyStoreName cannot both be specified.")
	}
	all := []kmsapi.CustomKeyStoresListEntry{}
	for ref, s := range v.CustomStores(f.Caller.Account) {
		idMatches := in.CustomKeyStoreId == nil || *in.CustomKeyStoreId == ref.ID
		nameMatches := in.CustomKeyStoreName == nil || *in.CustomKeyStoreName == s.Name
		if idMatches && nameMatches {
			all = append(all, s.entry(ref))
		}
	}
	switch {
	case len(all) == 0 && in.CustomKeyStoreId != nil:
		return nil, storeNotFound("id " + *in.CustomKeyStoreId)
	case len(all) == 0 && in.CustomKeyStoreName != nil:
		return nil, storeNotFound("name " + *in.CustomKeyStoreName)
	}
	storeID := func(e kmsapi.CustomKeyStoresListEntry) string { return *e.CustomKeyStoreId }
	// A pagination marker is valid only for the same account and filters.
	scope := f.Caller.Account + "/" + val(in.CustomKeyStoreId) + "/" + val(in.CustomKeyStoreName)
	const defaultLimit = MaxCustomStores
	shown, truncated, next, err := pageOf(all, storeID,
		"DescribeCustomKeyStores", scope, in.Limit, in.Marker, defaultLimit)
	if err != nil {
		return nil, err
	}
	return &kmsapi.DescribeCustomKeyStoresResponse{CustomKeyStores: shown, Truncated: truncated, NextMarker: next}, nil
}

// entry converts the store to its DescribeCustomKeyStores representation, with either its CloudHSM or
// its XKS proxy settings.
func (s *CustomStore) entry(ref StoreRef) kmsapi.CustomKeyStoresListEntry {
	e := kmsapi.CustomKeyStoresListEntry{
		CustomKeyStoreId:   new(ref.ID),
		CustomKeyStoreName: new(s.Name),
		CustomKeyStoreType: new(kmsapi.CustomKeyStoreType(s.Type)),
		CreationDate:       timestamp(s.CreatedAt),
		ConnectionState:    new(kmsapi.ConnectionStateType(s.Connection.State.String())),
	}
	if s.Connection.Failure != "" {
		e.ConnectionErrorCode = new(kmsapi.ConnectionErrorCodeType(s.Connection.Failure))
	}
	m := s.Manager
	if s.Type == StoreHSM {
		e.CloudHsmClusterId, e.TrustAnchorCertificate = new(m.Cluster), new(m.TrustAnchor)
		return e
	}
	e.XksProxyConfiguration = &kmsapi.XksProxyConfigurationType{
		Connectivity: new(publicEndpoint), UriEndpoint: new(m.Endpoint), UriPath: new(m.Path),
	}
	if m.EndpointService != "" {
		c := e.XksProxyConfiguration
		c.Connectivity = new(vpcService)
		c.VpcEndpointServiceName = new(m.EndpointService)
		c.VpcEndpointServiceOwner = new(m.ServiceOwner)
	}
	return e
}
