package keyengine

import (
	"encoding/binary"

	"github.com/meridian-kms/meridian/keyengine/rows"
)

// DedupWindow is how long a command's response is cached to deduplicate retries, in milliseconds.
// It is measured by the timestamps of log records.
const DedupWindow = 15 * 60 * 1000

// expireBatchSize is the maximum number of expired responses that each command deletes. It exceeds
// one so that the cache shrinks when the load falls.
const expireBatchSize = 4

// dedupEntry is a command's response, cached under the row key prefix "d/r/" to deduplicate
// retries.
type dedupEntry struct {
	Operation string `cbor:"1,keyasint"`
	Reply     []byte `cbor:"2,keyasint"`
	Until     int64  `cbor:"3,keyasint"`
}

func replyRow(dedup []byte) []byte { return append([]byte(prefixReply), dedup...) }

func expiryRow(until int64, dedup []byte) []byte {
	b := binary.BigEndian.AppendUint64([]byte(prefixExpiry), uint64(until))
	return append(b, dedup...)
}

// ReplyExpiryPrefix returns the prefix of the deduplication cache's expiry index. Each command
// scans and deletes from the start of this range.
func ReplyExpiryPrefix() []byte { return []byte(prefixExpiry) }

// CommandReply is a command's response, cached so that a retry returns the same result.
type CommandReply struct {
	Dedup     []byte // deduplication key; if empty, the response is not cached
	Operation string
	Reply     []byte
}

// EvolveCommands caches the responses of one log record's commands and performs incremental garbage
// collection: for each command, it deletes a few expired responses and a few grants of deleted
// keys. Call it once per log record, after applying the events, with the record's time as at.
func EvolveCommands(w rows.Writer, at int64, responses []CommandReply) {
	s := state{Writer: w}
	moreGrants, moreReplies := true, true // whether garbage may remain; this loop creates none
	for _, a := range responses {
		if moreGrants {
			moreGrants = s.sweepGrants()
		}
		if moreReplies {
			moreReplies = s.expireReplies(at)
		}
		if len(a.Dedup) > 0 {
			s.cacheReply(at, a)
		}
	}
}

// expireReplies deletes a batch of expired responses and reports whether more may remain.
func (s state) expireReplies(at int64) (more bool) {
	oldest := keysWith(s, []byte(prefixExpiry), expireBatchSize)
	for _, k := range oldest {
		tail := k[len(prefixExpiry):]
		if len(tail) < 8 || int64(binary.BigEndian.Uint64(tail)) > at {
			return false
		}
		s.Delete(replyRow(tail[8:]))
		s.Delete(k)
	}
	return len(oldest) == expireBatchSize
}

func (s state) cacheReply(at int64, r CommandReply) {
	if old, ok := load[dedupEntry](s, replyRow(r.Dedup)); ok {
		s.Delete(expiryRow(old.Until, r.Dedup))
	}
	until := at + DedupWindow
	s.put(replyRow(r.Dedup), &dedupEntry{Operation: r.Operation, Reply: r.Reply, Until: until})
	s.mark(expiryRow(until, r.Dedup))
}

// CachedReply returns the operation name and response cached under a deduplication key.
func (v *View) CachedReply(dedup []byte) (operation string, reply []byte, ok bool) {
	m, ok := load[dedupEntry](v.rows, replyRow(dedup))
	if !ok {
		return "", nil, false
	}
	return m.Operation, m.Reply, true
}
