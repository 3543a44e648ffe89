package keyengine

import (
	"container/heap"
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"slices"
	"strings"
)

// GrantQuery describes the request that a grant must allow. Child is the grant to be created if the
// operation is CreateGrant.
type GrantQuery struct {
	Operation string
	Context   map[string]string
	Source    string // aws:SourceArn of a service caller
	Child     *Grant
}

// GrantIndex is an inverted index over the grants of one key to one grantee, which lets
// authorization avoid reading every grant. Lookups can return false positives but no false
// negatives, so callers must check each grant. The zero value is an empty index. Concurrent lookups
// are safe, but not during Put or Remove.
type GrantIndex struct {
	slots   []grantSlot
	free    []uint32 // unused slots
	all     []uint32 // used slots, sorted by grant ID
	buckets map[grantBucket][]uint32
	equal   int // number of grants indexed by an equality constraint
	subset  int // number of grants indexed by a subset constraint
	size    int
}

// grantSlot is a grant's index entry. It holds enough to remove the grant from the index after its
// row is deleted.
type grantSlot struct {
	id         string
	operations uint32 // bit set over grantOperationNames
	constraint constraint
	digest     pairsDigest
}

// constraint is the kind of grant constraint under which a grant is indexed.
type constraint uint8

const (
	noContext     constraint = iota // the operation takes no encryption context
	unconstrained                   // the grant accepts any encryption context
	equality                        // the digest covers the whole required context
	subset                          // the digest covers one required pair
	bySource                        // the digest covers a service grant's SourceArn
)

// grantBucket is the index key for the grants that share an operation and a constraint.
type grantBucket struct {
	operation  uint8
	constraint constraint
	digest     pairsDigest
}

type pairsDigest [16]byte

// grantOperation returns the index of op in grantOperationNames, or false if grants cannot include
// op.
func grantOperation(op string) (number uint8, ok bool) {
	i := slices.Index(grantOperationNames[:], op)
	return uint8(i), i >= 0
}

var grantOperationNames = [...]string{
	"Decrypt", "Encrypt", "GenerateDataKey", "GenerateDataKeyWithoutPlaintext", "ReEncryptFrom", "ReEncryptTo",
	"CreateGrant", "RetireGrant", "DescribeKey", "GenerateDataKeyPair", "GenerateDataKeyPairWithoutPlaintext",
	"Sign", "Verify", "GetPublicKey", "GenerateMac", "VerifyMac", "DeriveSharedSecret", "Encapsulate", "Decapsulate",
}

// operationBits returns ops as a bit set, ignoring operations that grants cannot include.
func operationBits(ops []string) (bits uint32) {
	for _, op := range ops {
		if n, ok := grantOperation(op); ok {
			bits |= 1 << n
		}
	}
	return bits
}

// digestPairs hashes encryption context pairs, which must already be case-folded and sorted.
func digestPairs(pairs []Pair) (d pairsDigest) {
	var b []byte
	for _, p := range pairs {
		for _, s := range [...]string{p.Name, p.Value} {
			b = binary.BigEndian.AppendUint32(b, uint32(len(s)))
			b = append(b, s...)
		}
	}
	sum := sha256.Sum256(b)
	copy(d[:], sum[:])
	return d
}

// Len returns the number of grants in the index.
func (gi *GrantIndex) Len() int { return len(gi.all) }

// Size returns the index's approximate memory use in bytes.
func (gi *GrantIndex) Size() int { return gi.size }

// Estimated memory use of the index in bytes: per grant, and per operation of a grant, assuming
// that no other grant shares the operation's bucket.
const (
	slotSize   = 192
	bucketSize = 96
)

// Put adds a grant to the index, replacing any grant with the same ID.
func (gi *GrantIndex) Put(id string, g *Grant) {
	gi.Remove(id)
	s := grantSlot{id: id, operations: operationBits(g.Operations)}
	s.constraint, s.digest = gi.constraintOf(&s, g)
	var slot uint32
	if n := len(gi.free); n > 0 {
		slot, gi.free = gi.free[n-1], gi.free[:n-1]
		gi.slots[slot] = s
	} else {
		slot = uint32(len(gi.slots))
		gi.slots = append(gi.slots, s)
	}
	gi.all = gi.inserted(gi.all, slot)
	if gi.buckets == nil {
		gi.buckets = map[grantBucket][]uint32{}
	}
	for b := range s.buckets() {
		gi.buckets[b] = gi.inserted(gi.buckets[b], slot)
	}
	gi.count(&s, +1)
}

// Remove deletes a grant from the index, if present.
func (gi *GrantIndex) Remove(id string) {
	i, ok := gi.find(gi.all, id)
	if !ok {
		return
	}
	slot := gi.all[i]
	s := gi.slots[slot]
	for b := range s.buckets() {
		list := gi.buckets[b]
		at, _ := gi.find(list, id)
		list = slices.Delete(list, at, at+1)
		if len(list) == 0 {
			delete(gi.buckets, b)
		} else {
			gi.buckets[b] = list
		}
	}
	gi.all = slices.Delete(gi.all, i, i+1)
	gi.slots[slot] = grantSlot{}
	gi.free = append(gi.free, slot)
	gi.count(&s, -1)
}

func (gi *GrantIndex) count(s *grantSlot, n int) {
	gi.size += n * slotSize
	for range s.buckets() {
		gi.size += n * bucketSize
	}
	switch s.constraint {
	case equality:
		gi.equal += n
	case subset:
		gi.subset += n
	}
}

// constraintOf chooses the constraint under which to index g. For a subset constraint it picks the
// most selective pair, the one shared by the fewest other grants.
func (gi *GrantIndex) constraintOf(s *grantSlot, g *Grant) (constraint, pairsDigest) {
	if isService(g.Grantee) && g.SourceARN != "" { // services typically have one grant per resource
		return bySource, digestPairs([]Pair{{Value: g.SourceARN}})
	}
	if len(g.Equals) > 0 {
		return equality, digestPairs(lowerNames(g.Equals))
	}
	best, fewest := pairsDigest{}, -1
	for _, p := range lowerNames(g.Subset) {
		d, n := digestPairs([]Pair{p}), 0
		candidate := grantSlot{operations: s.operations, constraint: subset, digest: d}
		for b := range candidate.buckets() {
			n = max(n, len(gi.buckets[b]))
		}
		if fewest < 0 || n < fewest {
			best, fewest = d, n
		}
	}
	if fewest < 0 {
		return unconstrained, pairsDigest{}
	}
	return subset, best
}

// buckets yields the index buckets that contain the grant, one per operation.
func (s *grantSlot) buckets() iter.Seq[grantBucket] {
	return func(yield func(grantBucket) bool) {
		for n, op := range grantOperationNames {
			if s.operations&(1<<n) == 0 {
				continue
			}
			b := grantBucket{operation: uint8(n)}
			if takesContext(op) {
				b.constraint, b.digest = s.constraint, s.digest
			}
			if !yield(b) {
				return
			}
		}
	}
}

func (gi *GrantIndex) find(list []uint32, id string) (int, bool) {
	compareID := func(slot uint32, id string) int { return strings.Compare(gi.slots[slot].id, id) }
	return slices.BinarySearchFunc(list, id, compareID)
}

func (gi *GrantIndex) inserted(list []uint32, slot uint32) []uint32 {
	i, _ := gi.find(list, gi.slots[slot].id)
	return slices.Insert(list, i, slot)
}

// Candidates yields the IDs of the grants that may match the query, in ascending order.
func (gi *GrantIndex) Candidates(query GrantQuery) iter.Seq[string] {
	var with uint32 // operations that a parent grant must include
	if query.Child != nil {
		with = operationBits(query.Child.Operations)
	}
	lists := gi.lists(query)
	return func(yield func(string) bool) {
		for slot := range gi.merged(lists) {
			s := &gi.slots[slot]
			if s.operations&with == with && !yield(s.id) {
				return
			}
		}
	}
}

// lists returns the contents, as indexes into gi.slots, of every bucket that may hold a grant matching
// the query. A bucket is keyed by operation, kind of constraint and a digest of what the constraint
// requires: the source ARN, the whole encryption context (equality), or just one of the required pairs
// (subset). Each pair of the request's context is therefore looked up too.
func (gi *GrantIndex) lists(query GrantQuery) (lists [][]uint32) {
	op, ok := grantOperation(query.Operation)
	if !ok {
		return nil
	}
	add := func(c constraint, d pairsDigest) {
		if list := gi.buckets[grantBucket{op, c, d}]; len(list) > 0 {
			lists = append(lists, list)
		}
	}
	if !takesContext(query.Operation) {
		add(noContext, pairsDigest{})
		return lists
	}
	add(unconstrained, pairsDigest{})
	if query.Source != "" {
		add(bySource, digestPairs([]Pair{{Value: query.Source}}))
	}
	if gi.equal+gi.subset == 0 { // no grant is indexed by encryption context
		return lists
	}
	given := lowerNames(pairsOf(query.Context)) // names are case-insensitive
	if gi.equal > 0 {
		add(equality, digestPairs(given))
	}
	if gi.subset > 0 {
		for _, p := range slices.Compact(given) {
			add(subset, digestPairs([]Pair{p}))
		}
	}
	return lists
}

// merged merges several lists of index entries, each sorted by grant ID, into one sorted sequence.
// A request can select one list per pair of its encryption context, so the lists form a heap.
func (gi *GrantIndex) merged(lists [][]uint32) iter.Seq[uint32] {
	if len(lists) == 1 {
		return slices.Values(lists[0])
	}
	return func(yield func(uint32) bool) {
		h := &listHeap{index: gi, lists: slices.Clone(lists)}
		heap.Init(h)
		for h.Len() > 0 {
			first := h.lists[0]
			if !yield(first[0]) {
				return
			}
			if len(first) == 1 {
				heap.Pop(h)
				continue
			}
			h.lists[0] = first[1:]
			heap.Fix(h, 0)
		}
	}
}

// listHeap is a [heap.Interface] that orders non-empty lists of index entries by their first grant ID.
type listHeap struct {
	index *GrantIndex
	lists [][]uint32
}

func (h *listHeap) Len() int      { return len(h.lists) }
func (h *listHeap) Swap(i, j int) { h.lists[i], h.lists[j] = h.lists[j], h.lists[i] }
func (h *listHeap) Push(list any) { h.lists = append(h.lists, list.([]uint32)) }

func (h *listHeap) Less(i, j int) bool {
	return h.index.slots[h.lists[i][0]].id < h.index.slots[h.lists[j][0]].id
}

func (h *listHeap) Pop() any {
	last := h.lists[len(h.lists)-1]
	h.lists = h.lists[:len(h.lists)-1]
	return last
}
