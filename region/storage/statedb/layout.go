package statedb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
)

// Row key prefixes. Only some prefixes count toward the state digest that nodes compare. Rows under
// the others are derived data or must stay out of the digest.
const (
	// Keys, aliases, grants, families, cached responses, counters and peers, custom key stores.
	digested       = "kagfdcs"
	events         = 'e' // event log records
	secrets        = 'm' // wrapped key material
	obligations    = 'o' // index of pending replication, derived from multi-Region key state
	dueRows        = 't' // index of due dates, derived from key state
	poison         = 'q' // quarantined replication messages that could not be applied
	metaRows       = 'x' // store metadata, which a snapshot carries in its header
	domainWritable = digested + "motq"
	snapshotted    = domainWritable + "e" // prefixes of the rows included in a snapshot
)

// Row size limits in bytes, enforced when reading a snapshot.
const (
	maxKey   = 4 << 10
	maxValue = 8 << 20
)

// hasPrefixIn reports whether key starts with one of the bytes in prefixes, followed by a slash.
func hasPrefixIn(prefixes string, key []byte) bool {
	return len(key) > 2 && key[1] == '/' && strings.IndexByte(prefixes, key[0]) >= 0
}

func metaKey() []byte { return []byte("x/meta") }

func eventKey(seq uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte("e/"), seq)
}

func eventSeq(key []byte) (uint64, error) {
	if len(key) != 10 || !bytes.HasPrefix(key, []byte("e/")) {
		return 0, fmt.Errorf("invalid event log row key %x", key)
	}
	return binary.BigEndian.Uint64(key[2:]), nil
}

// secretKey returns the row key of the wrapped key material with the given ID.
func secretKey(id [32]byte) []byte { return append([]byte("m/"), id[:]...) }

// prefixEnd returns the smallest key greater than every key with the given prefix, or nil if there
// is none.
func prefixEnd(prefix []byte) []byte {
	e := bytes.Clone(prefix)
	for i := len(e) - 1; i >= 0; i-- {
		e[i]++
		if e[i] != 0 {
			return e[:i+1]
		}
	}
	return nil
}
