package rows

import (
	"bytes"
	"iter"
	"slices"
	"sort"
)

var (
	_ Writer = (*Memory)(nil)
	_ Writer = (*Overlay)(nil)
)

// Memory is an in-memory Writer. The zero value is an empty store. It is not safe for concurrent
// use.
type Memory struct {
	chunks [][][]byte // sorted keys, split into non-empty chunks to keep insertion cheap
	values map[string][]byte
}

const maxChunkLen = 512

// Len returns the number of rows.
func (m *Memory) Len() int { return len(m.values) }

// Get implements Reader.
func (m *Memory) Get(key []byte) ([]byte, bool) {
	v, ok := m.values[string(key)]
	return v, ok
}

// Put implements Writer.
func (m *Memory) Put(key, value []byte) {
	if _, ok := m.values[string(key)]; !ok {
		m.insert(key)
	}
	m.values[string(key)] = value
}

func (m *Memory) insert(key []byte) {
	if len(m.values) == 0 {
		m.values, m.chunks = map[string][]byte{}, [][][]byte{{key}}
		return
	}
	r, i, _ := m.find(key)
	chunk := slices.Insert(m.chunks[r], i, key)
	m.chunks[r] = chunk
	if half := maxChunkLen / 2; len(chunk) == maxChunkLen {
		m.chunks[r] = chunk[:half:half]
		m.chunks = slices.Insert(m.chunks, r+1, chunk[half:])
	}
}

// Delete implements Writer.
func (m *Memory) Delete(key []byte) {
	if _, ok := m.values[string(key)]; !ok {
		return
	}
	r, i, _ := m.find(key)
	m.chunks[r] = slices.Delete(m.chunks[r], i, i+1)
	if len(m.chunks[r]) == 0 {
		m.chunks = slices.Delete(m.chunks, r, r+1)
	}
	delete(m.values, string(key))
}

// Scan implements Reader. The scan observes writes to keys that it has not reached yet.
func (m *Memory) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		for c := start(prefix, after); ; {
			key, value, ok := m.next(c, prefix)
			if !ok || !yield(key, value) {
				return
			}
			c = past(key)
		}
	}
}

// next returns the first row at or after the cursor, if its key has the prefix.
func (m *Memory) next(c cursor, prefix []byte) (key, value []byte, ok bool) {
	r, i, found := m.find(c.key)
	if found && c.past {
		i++
	}
	if r < len(m.chunks) && i == len(m.chunks[r]) {
		r, i = r+1, 0
	}
	if r == len(m.chunks) || !bytes.HasPrefix(m.chunks[r][i], prefix) {
		return nil, nil, false
	}
	key = m.chunks[r][i]
	return key, m.values[string(key)], true
}

// find returns the chunk and index at which key is stored or would be inserted.
func (m *Memory) find(key []byte) (chunk, i int, found bool) {
	if len(m.chunks) == 0 {
		return 0, 0, false
	}
	chunk = max(sort.Search(len(m.chunks), func(r int) bool { return bytes.Compare(m.chunks[r][0], key) > 0 }), 1) - 1
	i, found = slices.BinarySearchFunc(m.chunks[chunk], key, bytes.Compare)
	return chunk, i, found
}

// cursor is a scan position, either at a key or just after it.
type cursor struct {
	key  []byte
	past bool
}

func past(key []byte) cursor { return cursor{key, true} }

// start returns the initial cursor for a scan.
func start(prefix, after []byte) cursor {
	if after == nil || bytes.Compare(after, prefix) < 0 {
		return cursor{key: prefix}
	}
	return past(after)
}

// Overlay is a Writer that buffers changes in memory on top of a Reader, without modifying the
// Reader.
type Overlay struct {
	base    Reader
	changed Memory              // rows written to the overlay
	deleted map[string]struct{} // tombstones; disjoint from changed
}

// NewOverlay returns an empty Overlay on top of base.
func NewOverlay(base Reader) *Overlay {
	return &Overlay{base: base, deleted: map[string]struct{}{}}
}

// Get implements Reader.
func (o *Overlay) Get(key []byte) ([]byte, bool) {
	if v, ok := o.changed.Get(key); ok {
		return v, true
	}
	if _, isDeleted := o.deleted[string(key)]; isDeleted {
		return nil, false
	}
	return o.base.Get(key)
}

// Put implements Writer.
func (o *Overlay) Put(key, value []byte) {
	delete(o.deleted, string(key))
	o.changed.Put(key, value)
}

// Delete implements Writer.
func (o *Overlay) Delete(key []byte) {
	o.changed.Delete(key)
	o.deleted[string(key)] = struct{}{}
}

// Modified reports whether key was written or deleted in this overlay or in one beneath it.
func (o *Overlay) Modified(key []byte) bool {
	for {
		_, put := o.changed.Get(key)
		_, deleted := o.deleted[string(key)]
		below, over := o.base.(*Overlay)
		if put || deleted || !over {
			return put || deleted
		}
		o = below
	}
}

// Touched yields the keys written or deleted in this overlay, in unspecified order. The caller must
// not modify them.
func (o *Overlay) Touched() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, chunk := range o.changed.chunks {
			for _, key := range chunk {
				if !yield(key) {
					return
				}
			}
		}
		for key := range o.deleted {
			if !yield([]byte(key)) {
				return
			}
		}
	}
}

// Merge applies the changes of an Overlay that is stacked on o to o itself. The merged Overlay must
// not be used afterward.
func (o *Overlay) Merge(over *Overlay) {
	for key := range over.deleted {
		o.Delete([]byte(key))
	}
	for key, value := range over.changed.values {
		o.Put([]byte(key), value)
	}
}

// Changed yields the keys with the prefix that were written in this overlay or in one beneath it.
// The order is unspecified, and keys may repeat or have been deleted since. Each key is read-only
// and valid only until the next iteration.
func (o *Overlay) Changed(prefix []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for r := Reader(o); ; {
			over, ok := r.(*Overlay)
			if !ok {
				return
			}
			for key := range over.changed.Scan(prefix, nil) {
				if !yield(key) {
					return
				}
			}
			r = over.base
		}
	}
}

// Scan implements Reader by merging the overlay's changes with the base. The scan observes writes
// to keys that it has not reached yet.
func (o *Overlay) Scan(prefix, after []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		c := start(prefix, after) // the position among the overlay's changes
		var lastKey []byte        // copied, because the base's key is valid only until the next iteration
		for key, value := range o.base.Scan(prefix, after) {
			// First yield the overlay's keys that sort before this key of the base.
			for {
				k, v, ok := o.changed.next(c, prefix)
				if !ok || bytes.Compare(k, key) >= 0 {
					break
				}
				if !yield(k, v) {
					return
				}
				c = past(k)
			}
			if v, ok := o.changed.Get(key); ok {
				value = v
			} else if _, isDeleted := o.deleted[string(key)]; isDeleted {
				continue
			}
			if !yield(key, value) {
				return
			}
			lastKey = append(lastKey[:0], key...)
			c = past(lastKey)
		}
		// Yield the overlay's keys that sort after all keys of the base.
		for {
			k, v, ok := o.changed.next(c, prefix)
			if !ok || !yield(k, v) {
				return
			}
			c = past(k)
		}
	}
}
