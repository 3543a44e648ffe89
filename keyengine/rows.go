package keyengine

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// Row key prefixes. The state digest covers all rows except m/, o/ and t/. Index rows have empty
// values unless noted.
//
//	k/<account>/<key id>                    Key
//	f/<account>/<key id>                    the key's state in package family
//	a/<account>/alias/<name>                Alias
//	a/<account>/key/<key id>/alias/<…>      index of aliases by key
//	g/…                                     grants: see grantrows.go
//	d/r/<32 bytes>                          dedupEntry
//	d/t/<8 bytes ms><32 bytes>              index of cached responses by expiry
//	s/<account>/<store id>                  CustomStore
//	s/key/<account>/<store id>/<…>          KMS key ID, by backing key ID
//	s/unsettled/<account>/<store id>        index of connecting and disconnecting stores
//	c/clock                                 Region time offset in milliseconds
//	c/erased/<account>/<key id>/<32 bytes>  index of materials awaiting crypto-shredding
//	c/halted/<account>/<key id>             index of halted keys: see halted.go
//	c/keys/<account>                        number of live keys
//	c/leaf                                  first unused key hierarchy leaf
//	c/level                                 this Region's feature level, if above 1
//	c/life                                  this Region's life, if above 1
//	c/peer/<Region>                         highest life seen from the peer
//	c/peer-level/<Region>                   feature level that the peer last announced
//	c/seal                                  sealing key step
//	c/used/<account>/<key id>               usageEntry
//	m/<secret ID>                           SecretRow for each held material and store credential
//	o/<dst>/<account>/<key id>              index of keys with pending replication to dst
//	t/<8 bytes ms>/<account>/<key id>       index of scheduled work by due time
const (
	prefixKey           = "k/"
	prefixFamily        = "f/"
	prefixAlias         = "a/"
	prefixReply         = "d/r/"
	prefixExpiry        = "d/t/"
	prefixStore         = "s/"
	prefixBackingKey    = "s/key/"
	prefixTransitioning = "s/unsettled/"
	prefixCount         = "c/keys/"
	rowClock            = "c/clock"
	rowLife             = "c/life"
	prefixPeer          = "c/peer/"
	prefixPeerLevel     = "c/peer-level/"
	prefixUsed          = "c/used/"
	prefixErased        = "c/erased/"
	prefixHalted        = "c/halted/"
	prefixSecret        = "m/"
	prefixObligation    = "o/"
	prefixDue           = "t/"
)

// Row keys of the counters that a node watches to keep its key ring (the Region's secret keys) up
// to date. View.NextLeaf, View.Level and View.SealingStep read them.
const (
	RowLeaf  = "c/leaf"
	RowLevel = "c/level"
	RowStep  = "c/seal"
)

// SecretRow is wrapped key material, stored under the row key prefix "m/". The storage layer writes
// these rows. They are never part of an event or of the state's hash, and never appear unencrypted
// in a snapshot.
type SecretRow struct {
	_       struct{} `cbor:",toarray"`
	Leaf    uint64
	Wrapped []byte
}

// SecretKey returns the row key of the wrapped key material with this secret ID; see secretid.go.
func SecretKey(id family.MaterialID) []byte { return append([]byte(prefixSecret), id[:]...) }

func keyRow(r Ref) []byte    { return []byte(prefixKey + r.Account + "/" + r.KeyID) }
func familyRow(r Ref) []byte { return []byte(prefixFamily + r.Account + "/" + r.KeyID) }

func aliasRow(account, name string) []byte { return []byte(prefixAlias + account + "/" + name) }

func aliasOfKeyRow(r Ref, name string) []byte {
	return []byte(prefixAlias + r.Account + "/key/" + r.KeyID + "/" + name)
}

func obligationRow(dst string, r Ref) []byte {
	return []byte(prefixObligation + dst + "/" + r.Account + "/" + r.KeyID)
}

func erasedRow(r Ref, id family.MaterialID) []byte {
	return append([]byte(prefixErased+r.Account+"/"+r.KeyID+"/"), id[:]...)
}

func dueRow(at int64, r Ref) []byte {
	b := binary.BigEndian.AppendUint64([]byte(prefixDue), uint64(at))
	return append(b, "/"+r.Account+"/"+r.KeyID...)
}

// parseRef parses the row key suffix "<account>/<key id>".
func parseRef(tail []byte) Ref {
	account, keyID, _ := strings.Cut(string(tail), "/")
	return Ref{Account: account, KeyID: keyID}
}

// load reads and decodes a row. It panics on a corrupt row, because continuing would make this node
// diverge from the others.
func load[T any](r rows.Reader, key []byte) (*T, bool) {
	b, ok := r.Get(key)
	if !ok {
		return nil, false
	}
	return decode[T](key, b), true
}

func decode[T any](key, value []byte) *T {
	v := new(T)
	if err := canonical.UnmarshalTrusted(value, v); err != nil {
		panic(fmt.Sprintf("keyengine: row %q: %v", key, err))
	}
	return v
}

// decodeAny adapts decode to the signature that View.decoded expects.
func decodeAny[T any](key, value []byte) any { return decode[T](key, value) }

func (s state) put(key []byte, v any) { s.Put(key, canonical.Marshal(v)) }

// mark writes an index row, which has an empty value.
func (s state) mark(key []byte) { s.Put(key, []byte{}) }

// raise advances a monotonic counter. It ignores values that are not greater than the current one.
func (s state) raise(key string, to uint64) {
	if to > counter(s, key) {
		s.Put([]byte(key), binary.BigEndian.AppendUint64(nil, to))
	}
}

// set overwrites a counter, even with a lower value.
func (s state) set(key string, to uint64) {
	s.Put([]byte(key), binary.BigEndian.AppendUint64(nil, to))
}

// add adds n, which may be negative, to a counter.
func (s state) add(key string, n int64) {
	s.set(key, counter(s, key)+uint64(n))
}

func counter(r rows.Reader, key string) uint64 {
	b, ok := r.Get([]byte(key))
	if !ok {
		return 0
	}
	return decodeCounter([]byte(key), b).(uint64)
}

func decodeCounter(key, value []byte) any {
	if len(value) != 8 {
		panic(fmt.Sprintf("keyengine: row %q has %d bytes", key, len(value)))
	}
	return binary.BigEndian.Uint64(value)
}

// keysWith returns copies of up to limit row keys under prefix, so the caller can safely delete the
// rows.
func keysWith(r rows.Reader, prefix []byte, limit int) [][]byte {
	var keys [][]byte
	for k := range r.Scan(prefix, nil) {
		if len(keys) == limit {
			break
		}
		keys = append(keys, bytes.Clone(k))
	}
	return keys
}
