// Package storedkey defines how a node reports the stored state of keys to a recording, which begins and ends with
// that state, and to the Tagging API. Unlike KMS requests, these reads need no permission, use no quota, and leave no
// audit record. They include no key material.
package storedkey

import "encoding/json"

// A Query selects keys of one Region.
type Query struct {
	Names []Name `json:"names,omitempty"`
	// Newest selects up to this many keys instead of Names, starting with the one that was created last.
	Newest int `json:"newest,omitempty"`
	// MaxBytes limits the total size of the keys' responses.
	MaxBytes int64 `json:"maxBytes"`
}

// A Name is a key ID or an alias name in an account.
type Name struct {
	Account string `json:"account"`
	ID      string `json:"id"`
}

// A Result has the selected keys that exist, all from one linearizable read.
type Result struct {
	Session string `json:"session"` // the position in the Region's log, as a session token
	Keys    []Key  `json:"keys"`
	Omitted int    `json:"omitted,omitempty"` // keys that exceeded a limit of the query
}

// A Key is one key in one Region.
type Key struct {
	Account string `json:"account"`
	// Responses has the output of each KMS operation that reads the key. No two have a field with different
	// meanings, so they can be merged.
	Responses []json.RawMessage `json:"responses"`
	Details   Details           `json:"details"`
}

// Details is what a recording keeps of a key besides its responses. Dates are Region time in Unix seconds.
type Details struct {
	Time    int64  `json:"time"`
	Version string `json:"version"` // of the key record
	// Changing is set during a replica's creation, a rotation, a handoff or a recovery.
	Changing  bool       `json:"changing,omitempty"`
	Managed   bool       `json:"managed,omitempty"` // it is an AWS managed key
	Rotates   bool       `json:"rotates,omitempty"` // automatic rotation is on, even if the API hides that
	Deletion  int64      `json:"deletion,omitempty"`
	Materials []Material `json:"materials,omitempty"` // of a key with imported material, oldest first
	Grants    []Grant    `json:"grants,omitempty"`
}

// Material describes one imported key material.
type Material struct {
	ID      string `json:"id,omitempty"`      // empty unless the key is a symmetric encryption key, as in the API
	Pending bool   `json:"pending,omitempty"` // it awaits a rotation
	Held    bool   `json:"held,omitempty"`    // the Region has it
	ValidTo int64  `json:"validTo,omitempty"`
}

// Grant says whom a grant authorizes.
type Grant struct {
	ID          string `json:"id"`
	Grantee     string `json:"grantee"`
	Operations  string `json:"operations"` // separated by commas
	Constrained bool   `json:"constrained,omitempty"`
}
