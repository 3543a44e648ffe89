// Package writelog matches the writes of a recording with the commands in the Regions' event logs.
//
// A Region logs each write that it accepts, even one that changes nothing, with two identifiers. The request ID is that
// of the attempt that was executed, and the idempotency key is the same for all attempts. Both are needed: a retry
// shares only the key with its execution, and a write that a defect has doubled may share only the request ID.
//
// An [Index] collects these identifiers during a recording. Package recording then reads the logs, and stores the
// matching commands in the recording as a [Read], for the checker "logged". This package does no I/O.
package writelog

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
)

// A Read holds the commands in one Region's log that match recorded writes. A long one is split into several with the
// same time, of which only the last has Through or Error.
type Read struct {
	Commands []Command `json:"commands,omitempty"`
	Through  string    `json:"through,omitempty"` // the last record, as a session token
	From     uint64    `json:"from,omitempty"`    // the first record, if earlier ones were needed but not available
	Error    string    `json:"error,omitempty"`   // why the log was not read
	// FixedIDs is set under --fixed-ids. Request IDs then repeat after a restart or a reset.
	FixedIDs bool `json:"fixedIds,omitempty"`
}

// A Command is one execution of a write.
type Command struct {
	Seq       uint64 `json:"seq"`
	Date      int64  `json:"date"` // Region time in Unix milliseconds
	RequestID string `json:"requestId"`
	// Idempotency is set only if a recorded write has the same value. Without an invocation ID, the key is a hash of
	// the request ID and the body, and would let a reader test guesses of the body, such as a key store's password.
	Idempotency string `json:"idempotency,omitempty"`
}

// Key returns the idempotency key under which a Region logs a write that has an invocation ID.
func Key(account, accessKey, operation, invocation string, body []byte) string {
	bodyHash := sha256.Sum256(body)
	var text []byte
	for _, part := range []string{account, accessKey, operation, invocation, string(bodyHash[:])} {
		text = binary.BigEndian.AppendUint32(text, uint32(len(part)))
		text = append(text, part...)
	}
	sum := sha256.Sum256(text)
	return string(sum[:])
}

// Short returns the form in which an idempotency key is recorded. Unlike a recording's other hashes, it is no HMAC,
// because a retry can be in a later part of the recording, which has another HMAC key.
func Short(key string) string {
	const size = 10
	return hex.EncodeToString([]byte(key[:min(len(key), size)]))
}
