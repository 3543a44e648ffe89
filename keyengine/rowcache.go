package keyengine

import (
	"bytes"
	"iter"

	"github.com/meridian-kms/meridian/keyengine/rows"
)

// RowCache caches decoded rows of the latest state so that requests need not read and parse them
// again. It affects only performance. Implementations must be safe for concurrent use.
type RowCache interface {
	// Row returns a row of the latest state, calling decode on a cache miss. All callers pass the
	// same decode function for a given row.
	Row(key []byte, decode func(key, row []byte) any) Decoded
	// Candidates yields the IDs of the grants on key to grantee that may match the query. See
	// [GrantIndex].
	Candidates(key Ref, grantee string, query GrantQuery) iter.Seq[string]
}

// Decoded holds a row's raw bytes and decoded value. Both are shared and must not be modified.
type Decoded struct {
	Row   []byte // nil if the row does not exist
	Value any    // nil if the row does not exist
}

// NewestView returns a View of r that reads decoded rows from the cache c. Because c caches the
// latest state, r must be that state or an overlay on it.
func NewestView(r rows.Reader, p Place, c RowCache) *View {
	return &View{rows: r, place: p, cache: c, newest: true}
}

// FrozenView returns a View of the snapshot r. It reuses a value from c only if the cached row
// equals the snapshot's.
func FrozenView(r rows.Reader, p Place, c RowCache) *View { return &View{rows: r, place: p, cache: c} }

// withOverlay returns a View of r, an overlay on v's rows, that shares v's cache.
func (v *View) withOverlay(r rows.Reader) *View {
	return &View{rows: r, place: v.place, cache: v.cache, newest: v.newest}
}

// overlayKeys yields the row keys under prefix that the View's uncommitted overlay has written.
func (v *View) overlayKeys(prefix []byte) iter.Seq[[]byte] {
	if o, ok := v.rows.(*rows.Overlay); ok {
		return o.Changed(prefix)
	}
	return func(func([]byte) bool) {}
}

// decoded returns a row's decoded value, from the cache if possible, or nil if the row does not
// exist. The value may be shared and must not be modified.
func (v *View) decoded(key []byte, decode func(key, row []byte) any) any {
	overlay, hasOverlay := v.rows.(*rows.Overlay)
	if v.cache != nil && v.newest && !(hasOverlay && overlay.Modified(key)) {
		return v.cache.Row(key, decode).Value
	}
	row, ok := v.rows.Get(key)
	if !ok {
		return nil
	}
	if v.cache != nil && !v.newest {
		if newest := v.cache.Row(key, decode); newest.Row != nil && bytes.Equal(newest.Row, row) {
			return newest.Value
		}
	}
	return decode(key, row)
}

// counter reads a counter through the row cache. Use it for counters that are read often and rarely
// change.
func (v *View) counter(key string) uint64 {
	n, _ := v.decoded([]byte(key), decodeCounter).(uint64)
	return n
}
