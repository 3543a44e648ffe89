package replication

import (
	"errors"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/keyring"
)

// domainHead is the domain-separation label for the signature of a Head.
const domainHead = "meridian/head/1"

// maxAudits is the maximum number of audit logs, one per node, that a Region's signed checkpoint
// ([Head]) covers.
const maxAudits = 64

// Head is a Region's signed checkpoint of its event log and its nodes' audit logs. Regions exchange
// checkpoints in their heartbeats and store the ones they receive, so a Region that rewrites or
// forks its history can be proven to have done so.
type Head struct {
	Region    string      `cbor:"1,keyasint" json:"region"`
	Life      uint64      `cbor:"2,keyasint" json:"life"`
	Seq       uint64      `cbor:"3,keyasint" json:"seq"`   // sequence number of the last event log record
	Chain     []byte      `cbor:"4,keyasint" json:"chain"` // hash chain value after that record
	Audits    []AuditHead `cbor:"5,keyasint,omitempty" json:"audits,omitempty"`
	Signature []byte      `cbor:"6,keyasint,omitempty" json:"signature"` // Region's signature of the other fields
}

// AuditHead identifies the last record in one node's audit log.
type AuditHead struct {
	Node   string `cbor:"1,keyasint" json:"node"`   // node ID; a replacement node has a new one
	Number uint64 `cbor:"2,keyasint" json:"number"` // sequence number of the last audit record
	Hash   []byte `cbor:"3,keyasint" json:"hash"`   // SHA-256 of that record's line
}

func (h Head) signed() []byte {
	h.Signature = nil
	return canonical.Marshal(h)
}

// Sign sets h.Signature using the signing key in ring.
func (h *Head) Sign(ring *keyring.Ring) { h.Signature = ring.Sign(domainHead, h.signed()) }

// Verify returns an error unless h is signed by the given Ed25519 public key.
func (h *Head) Verify(public []byte) error {
	if !keyring.Verify(public, domainHead, h.signed(), h.Signature) {
		return errors.New("log head is not signed by Region " + h.Region)
	}
	return nil
}

func (h *Head) validate() error {
	ok := validName(h.Region) && len(h.Chain) == 32 && len(h.Audits) <= maxAudits && len(h.Signature) <= 64
	for _, a := range h.Audits {
		ok = ok && validName(a.Node) && len(a.Hash) == 32
	}
	return checkBounds(ok)
}
