package timeline

import (
	"cmp"
	"strconv"
	"strings"
)

// version orders the records, or the status reports, of one key.
type version struct {
	text       string // the original string form
	gen        uint64
	by         string
	epoch, seq uint64
}

func statusVersion(n uint64) version { return version{seq: n} }

// parse parses a record version: "epoch.seq", or "generation@region.epoch.seq" after a forced
// promotion. Unparsable numbers become zero, so they sort first.
func parse(s string) version {
	v, rest := version{text: s}, s
	if gen, after, ok := strings.Cut(s, "@"); ok {
		v.gen, _ = strconv.ParseUint(gen, 10, 32)
		v.by, rest, _ = strings.Cut(after, ".")
	}
	epoch, seq, _ := strings.Cut(rest, ".")
	v.epoch, _ = strconv.ParseUint(epoch, 10, 32)
	v.seq, _ = strconv.ParseUint(seq, 10, 32)
	return v
}

// before reports whether v is older than other.
func (v version) before(other version) bool {
	byGeneration := cmp.Or(cmp.Compare(v.gen, other.gen), cmp.Compare(v.by, other.by))
	return cmp.Or(byGeneration, cmp.Compare(v.epoch, other.epoch), cmp.Compare(v.seq, other.seq)) < 0
}

// raise sets v to other if other is newer.
func (v *version) raise(other version) {
	if v.before(other) {
		*v = other
	}
}

// Older reports whether key record version a precedes b. Both are in string form, such as "1.2".
func Older(a, b string) bool { return parse(a).before(parse(b)) }
