package client

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file records where an audit log ended when a recovery or a replacement set it aside.
//
// Such a log may come from an older copy of its node. It then lacks records whose hashes other Regions hold, or has
// others under the same numbers. The operator has accepted that loss, so the recorded end takes the place of those
// hashes as the evidence of tampering. Like them, it is signed by the log's Region.

const (
	fileName = "recovered-at"
	domain   = "meridian/audit-end/1" // separates these signatures from the Region's others
)

type note struct {
	audit.Head
	Signature []byte `json:"signature"`
}

// signed returns the signed message. It names the node, so that one node's log cannot pass for another's.
func (n *note) signed(nodeID string) []byte {
	return fmt.Appendf(nil, "%q %d %q", nodeID, n.Number, n.Hash)
}

// RecordAuditEnd notes the last record of a stopped node's audit log. ring is the key ring of the recovered Region.
func RecordAuditEnd(dir layout.NodeDir, ring *keyring.Ring) error {
	log, err := audit.CheckStopped(dir.Audit(), nil)
	if err != nil {
		return err
	}
	node, _ := layout.ReadNode(dir) // the log of an unknown node is compared with no hashes
	n := note{Head: audit.Head{Number: log.Last, Hash: log.LastHash}}
	n.Signature = ring.Sign(domain, n.signed(node.ID))
	return layout.WriteFile(filepath.Join(dir.Audit(), fileName), n, 0o600)
}

// readAuditEnd returns what [RecordAuditEnd] has noted for the log in dir. ok is false unless Region r has signed
// that for the node.
func readAuditEnd(dir string, r *layout.Region, nodeID string) (end audit.Head, ok bool) {
	text, err := os.ReadFile(filepath.Join(dir, fileName))
	if err != nil {
		return end, false
	}
	var n note
	if err := json.Unmarshal(text, &n); err != nil {
		return end, false
	}
	signedBy := func(key []byte) bool { return keyring.Verify(key, domain, n.signed(nodeID), n.Signature) }
	return n.Head, slices.ContainsFunc(r.SigningKeys(), signedBy)
}
