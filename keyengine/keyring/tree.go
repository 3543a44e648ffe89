package keyring

import (
	"crypto/sha256"
	"encoding/binary"
	"io"
)

// tree is a puncturable pseudorandom function (the Goldreich-Goldwasser-Micali construction) that
// derives a key for each of 2^64 leaves. A node's seed derives the seeds of its two children, so
// one seed covers a whole subtree. Destroying a leaf erases the seeds on its path and stores the
// siblings' seeds instead.
//
// Each stored seed takes 41 bytes, and there are at most 64 more seeds than live leaves between
// destroyed ones. Destroying a random half of 200,000 leaves results in 72,000 seeds, or 2.9 MB.
// Contiguous destroyed leaves take no space.
//
// A node has either a seed or children. A nil tree means that all of its leaves are destroyed.
type tree struct {
	seed     *[keyBytes]byte
	children [2]*tree
}

// span is an inclusive range of leaf indexes in the key tree.
type span struct{ first, last uint64 }

var allLeaves = span{0, 1<<64 - 1}

func (s span) halves() [2]span {
	middle := s.first + (s.last-s.first)/2
	return [2]span{{s.first, middle}, {middle + 1, s.last}}
}

// childSeed derives the seed of the left (0) or right (1) child. The input has a fixed length and
// fits in one SHA-256 block.
func childSeed(seed *[keyBytes]byte, which byte) (out [keyBytes]byte) {
	const label = "meridian/tree/1"
	var block [keyBytes + len(label) + 1]byte
	copy(block[:], seed[:])
	copy(block[keyBytes:], label)
	block[len(block)-1] = which
	out = sha256.Sum256(block[:])
	clear(block[:])
	return out
}

// key derives the key of a leaf. It returns false if the leaf has been destroyed.
func (t *tree) key(leaf uint64) (key [keyBytes]byte, ok bool) {
	depth := 0
	for t != nil && t.seed == nil {
		t = t.children[leaf>>(63-depth)&1]
		depth++
	}
	if t == nil {
		return key, false
	}
	key = *t.seed
	for ; depth < 64; depth++ {
		key = childSeed(&key, byte(leaf>>(63-depth)&1))
	}
	return key, true
}

// replace erases every subtree within target, substitutes the result of with, and returns the new
// root. in is the range of leaves that t covers.
func (t *tree) replace(in, target span, with func() *tree) *tree {
	switch {
	case target.last < in.first || in.last < target.first:
		return t
	case target.first <= in.first && in.last <= target.last:
		t.erase()
		return with()
	case t == nil:
		t = new(tree)
	case t.seed != nil:
		for i := range t.children {
			seed := childSeed(t.seed, byte(i))
			t.children[i] = &tree{seed: &seed}
		}
		clear(t.seed[:])
		t.seed = nil
	}
	for i, s := range in.halves() {
		t.children[i] = t.children[i].replace(s, target, with)
	}
	if t.children == [2]*tree{} {
		return nil
	}
	return t
}

// has reports whether any leaf in target still has a key. in is the range of leaves that t covers.
func (t *tree) has(in, target span) bool {
	if t == nil || target.last < in.first || in.last < target.first {
		return false
	}
	halves := in.halves()
	return t.seed != nil || t.children[0].has(halves[0], target) || t.children[1].has(halves[1], target)
}

// emptyTree is the callback that makes tree.replace destroy leaves.
func emptyTree() *tree { return nil }

// erase zeroes every seed in the subtree.
func (t *tree) erase() {
	if t == nil {
		return
	}
	if t.seed != nil {
		clear(t.seed[:])
	}
	t.children[0].erase()
	t.children[1].erase()
}

// seedBytes is the size of an encoded tree node: its first leaf, its depth and its seed.
const seedBytes = 8 + 1 + keyBytes

// seeds appends the encoding of every seed in the tree to b, in leaf order.
func (t *tree) seeds(b []byte, in span, depth byte) []byte {
	if t == nil {
		return b
	}
	if t.seed != nil {
		return append(append(binary.BigEndian.AppendUint64(b, in.first), depth), t.seed[:]...)
	}
	for i, s := range in.halves() {
		b = t.children[i].seeds(b, s, depth+1)
	}
	return b
}

// parseTree decodes the output of tree.seeds. It returns false if b is malformed.
func parseTree(b []byte) (*tree, bool) {
	var t *tree
	next, full := uint64(0), false // next is the first leaf not yet covered; full means that next overflowed
	for ; len(b) >= seedBytes; b = b[seedBytes:] {
		first, depth := binary.BigEndian.Uint64(b), b[8]
		if depth > 64 || full || first < next {
			return nil, false
		}
		below := allLeaves.last >> depth // number of leaves in the subtree, minus one
		if first&below != 0 {
			return nil, false
		}
		seed := [keyBytes]byte(b[9:seedBytes])
		t = t.replace(allLeaves, span{first, first + below}, func() *tree { return &tree{seed: &seed} })
		next = first + below + 1
		full = next == 0
	}
	return t, len(b) == 0 && t != nil
}

// randomSeeds returns a function that creates subtrees with random seeds. It stores the first read
// error in *err.
func randomSeeds(rand io.Reader, err *error) func() *tree {
	return func() *tree {
		var seed [keyBytes]byte
		if _, e := io.ReadFull(rand, seed[:]); e != nil && *err == nil {
			*err = e
		}
		return &tree{seed: &seed}
	}
}

// union returns a tree that has the keys of both t and other, which must derive from the same seeds.
// It modifies t, and shares no memory with other.
func (t *tree) union(other *tree) *tree {
	switch {
	case other == nil, t != nil && t.seed != nil:
		return t
	case other.seed != nil:
		t.erase()
		return &tree{seed: new(*other.seed)}
	case t == nil:
		t = new(tree)
	}
	for i := range t.children {
		t.children[i] = t.children[i].union(other.children[i])
	}
	return t
}
