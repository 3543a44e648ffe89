package replication

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/replication/relay"
)

// envelopeVersion is the current version of the [Envelope] wire format.
const envelopeVersion = 1

// MaxMaterials is the maximum number of key materials in one message. Any others are sent in later
// messages.
const MaxMaterials = relay.MaxMaterials

// Domain-separation labels for cross-Region signatures, so that a signature of one kind of object
// is not valid for another.
const (
	domainEnvelope = "meridian/envelope/1"
	domainRecord   = "meridian/record/1"
	domainHandoff  = "meridian/handoff/1"
)

// kindResponse is the kind of every response envelope. It is not a valid request kind, so a
// response cannot be replayed as a request.
const kindResponse Kind = "ans"

// Envelope is the wire format of a request or response: a CBOR array signed by the sending Region.
// The field order is part of the format.
type Envelope struct {
	_         struct{} `cbor:",toarray"`
	Version   uint8
	ClusterID string
	Src       string
	SrcLife   uint64
	Dst       string
	Kind      Kind
	Body      []byte // canonical CBOR of the body type for Kind
	Sealed    *Sealed
	Signature []byte // Ed25519 signature of the other fields, in domainEnvelope
}

// Sealed is key material encrypted with HPKE to the destination Region's public key. Each material
// is in its own [Box]; the boxes share one HPKE context and must be decrypted in order.
type Sealed struct {
	_     struct{} `cbor:",toarray"`
	Step  uint64   // version of the destination's sealing key
	Enc   []byte   // HPKE encapsulated key
	Boxes []Box
}

// Box is one encrypted key material in a [Sealed].
type Box struct {
	_          struct{} `cbor:",toarray"`
	ID         family.MaterialID
	Ciphertext []byte
}

// unsigned is the signed part of an Envelope: every field except Signature.
type unsigned struct {
	_         struct{} `cbor:",toarray"`
	Version   uint8
	ClusterID string
	Src       string
	SrcLife   uint64
	Dst       string
	Kind      Kind
	Body      []byte
	Sealed    *Sealed
}

func (e *Envelope) signed() []byte {
	return canonical.Marshal(unsigned{
		Version: e.Version, ClusterID: e.ClusterID, Src: e.Src, SrcLife: e.SrcLife,
		Dst: e.Dst, Kind: e.Kind, Body: e.Body, Sealed: e.Sealed,
	})
}

// EncodeEnvelope returns the canonical CBOR encoding of e, which must already be signed.
func EncodeEnvelope(e *Envelope) []byte { return canonical.Marshal(e) }

// DecodeEnvelope decodes an envelope and checks its version and size limits. It does not verify the
// signature.
func DecodeEnvelope(b []byte) (*Envelope, error) {
	if len(b) > MaxEnvelope {
		return nil, fmt.Errorf("envelope of %d bytes exceeds the size limit", len(b))
	}
	var e Envelope
	if err := canonical.Unmarshal(b, &e); err != nil {
		return nil, fmt.Errorf("envelope: %w", err)
	}
	switch {
	case e.Version != envelopeVersion:
		return nil, fmt.Errorf("unsupported envelope version %d", e.Version)
	case len(e.Signature) != ed25519.SignatureSize:
		return nil, errors.New("envelope: invalid signature length")
	}
	if err := e.Sealed.validate(); err != nil {
		return nil, fmt.Errorf("envelope: %w", err)
	}
	return &e, nil
}

func (s *Sealed) validate() error {
	if s != nil && (len(s.Boxes) == 0 || len(s.Boxes) > MaxMaterials) {
		return fmt.Errorf("invalid number of key materials in a replication message: %d", len(s.Boxes))
	}
	return nil
}

// requestHash returns the hash that binds a response to its request.
func requestHash(request []byte) [32]byte { return sha256.Sum256(request) }

// errForged marks a message that failed authentication.
var errForged = errors.New("message authentication failed")

// verifyEnvelope checks that e has the expected kind, is addressed from src to the local Region in
// this cluster, and is signed with src's current signing key.
func (r *Relay) verifyEnvelope(e *Envelope, src string, kind Kind) error {
	_, known := r.peers()[src]
	switch {
	case !known:
		return fmt.Errorf("%w: unknown Region", errForged)
	case e.ClusterID != r.config.ClusterID:
		return fmt.Errorf("%w: cluster ID does not match", errForged)
	case e.Src != src:
		return fmt.Errorf("%w: source Region does not match the sender", errForged)
	case e.Dst != r.config.Place.Region:
		return fmt.Errorf("%w: addressed to another Region", errForged)
	case e.Kind != kind:
		return fmt.Errorf("%w: unexpected message kind", errForged)
	case !verify(r.keysOf(src)[0], domainEnvelope, e.signed(), e.Signature):
		return fmt.Errorf("%w: bad signature", errForged)
	}
	return nil
}

// envelope returns a signed, encoded envelope from the local Region to dst.
//
// life is the Region's life when it read the state that body describes. The current life may be later, and would
// make the peer accept a stale message.
func (r *Relay) envelope(dst string, life uint64, kind Kind, body []byte, sealed *Sealed) []byte {
	e := &Envelope{
		Version: envelopeVersion, ClusterID: r.config.ClusterID,
		Src: r.config.Place.Region, SrcLife: life, Dst: dst,
		Kind: kind, Body: body, Sealed: sealed,
	}
	e.Signature = r.config.Ring.Sign(domainEnvelope, e.signed())
	return EncodeEnvelope(e)
}
