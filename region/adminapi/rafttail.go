package adminapi

import (
	"context"
	"net/http"
	"strconv"
)

// RaftTail is the end of one node's Raft log. It names operations and keys, and has none of their data.
type RaftTail struct {
	Entries []RaftEntry `json:"entries"` // consecutive, and oldest first
	Commit  uint64      `json:"commit"`  // the node knows that the entries up to this index are committed
	Applied uint64      `json:"applied"` // the last entry that the node has applied to Pebble
	// Snapshot is the index before Entries, if the node has the entries up to there only in a snapshot.
	Snapshot  uint64 `json:"snapshot,omitempty"`
	Candidate bool   `json:"candidate,omitempty"` // the node is asking for votes
}

// RaftEntry is an entry of a [RaftTail].
type RaftEntry struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"` // zero if the entry is corrupt
	// Kind is "record" for a log record, "election" for the no-op with which a leader begins its term, "barrier",
	// "members" for a configuration, or "corrupt".
	Kind string `json:"kind"`

	// The remaining fields describe a log record, unless a later release wrote it in a newer format.
	Operations   []string `json:"operations,omitempty"` // without duplicates
	KMSOperation string   `json:"request,omitempty"`    // the first of them that belongs to the KMS API
	Commands     int      `json:"commands,omitempty"`   // more than one in a group commit
	Keys         int      `json:"keys,omitempty"`       // the number of keys that it changes
	Key          string   `json:"key,omitempty"`        // the key's ID, if Keys is 1
	Rejected     bool     `json:"rejected,omitempty"`   // it was decided in another term, so no node applies it
}

// RaftTail returns the end of the node's Raft log, without the entries after the index end, unless that is 0.
func (c *Client) RaftTail(ctx context.Context, end uint64) (RaftTail, error) {
	var tail RaftTail
	err := c.call(ctx, http.MethodGet, "/v1/raft-tail?end="+strconv.FormatUint(end, 10), nil, &tail)
	return tail, err
}
