package attestation

import (
	"errors"
	"fmt"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// Size limits of an attestation document. The format defines all but MaxDocument and maxBundle.
const (
	// MaxDocument is the maximum size of an attestation document in bytes.
	MaxDocument = 262144

	maxBundle      = 32
	maxCertificate = 1024
	maxPCRs        = 32
	maxPublicKey   = 1024
	maxUserData    = 1024
)

// ErrMalformed reports that the input is not a well-formed attestation document.
var ErrMalformed = errors.New("not an attestation document")

// Document is a parsed attestation document. Its fields are untrusted until Verify succeeds.
type Document struct {
	ModuleID  string
	Timestamp time.Time
	PCRs      map[uint64][]byte // platform configuration registers, by index
	NitroTPM  bool              // the document is from NitroTPM, not from an enclave
	PublicKey []byte            // DER SubjectPublicKeyInfo; nil if absent
	UserData  []byte
	Nonce     []byte

	certificate           []byte
	bundle                [][]byte // CA certificates, root first
	toBeSigned, signature []byte
}

// sign1 is the COSE_Sign1 envelope of RFC 9052.
type sign1 struct {
	_           struct{} `cbor:",toarray"`
	Protected   []byte
	Unprotected map[int64]cbor.RawMessage
	Payload     []byte
	Signature   []byte
}

// payload is the signed content of a document. Real hypervisors encode absent optional fields as
// null.
type payload struct {
	ModuleID     string            `cbor:"module_id"`
	Digest       string            `cbor:"digest"`
	Timestamp    uint64            `cbor:"timestamp"`
	PCRs         map[uint64][]byte `cbor:"pcrs"`
	NitroTPMPCRs map[uint64][]byte `cbor:"nitrotpm_pcrs"`
	Certificate  []byte            `cbor:"certificate"`
	CABundle     [][]byte          `cbor:"cabundle"`
	PublicKey    []byte            `cbor:"public_key"`
	UserData     []byte            `cbor:"user_data"`
	Nonce        []byte            `cbor:"nonce"`
}

// signatureBytes is the length of an ES384 signature.
const signatureBytes = 96

// tagSign1 is the encoding of CBOR tag 18, which may precede a COSE_Sign1.
const tagSign1 = 0xd2

// es384 is the only accepted COSE protected header: {1: -35}, meaning algorithm ES384.
const es384 = "\xa1\x01\x38\x22"

// decoder returns a CBOR decoder that also accepts non-canonical encodings, which hypervisors may
// produce. This is safe because the signature covers the raw bytes.
func decoder() (cbor.DecMode, error) {
	return cbor.DecOptions{
		DupMapKey:         cbor.DupMapKeyEnforcedAPF,
		TagsMd:            cbor.TagsForbidden,
		MaxNestedLevels:   8,
		MaxArrayElements:  maxBundle,
		MaxMapPairs:       maxPCRs,
		ExtraReturnErrors: cbor.ExtraDecErrorUnknownField,
		FieldNameMatching: cbor.FieldNameMatchingCaseSensitive,
		UTF8:              cbor.UTF8RejectInvalid,
	}.DecMode()
}

// Parse decodes an attestation document and checks its format. Errors wrap ErrMalformed.
func Parse(document []byte) (*Document, error) {
	d, err := parse(document)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return d, nil
}

// parse decodes a Nitro Enclaves or NitroTPM attestation document, which is a COSE_Sign1 message with
// a CBOR payload, and checks its format. It does not verify the signature, but keeps what
// [Document.Verify] needs to do so.
func parse(document []byte) (*Document, error) {
	if len(document) > MaxDocument {
		return nil, fmt.Errorf("size is %d bytes, limit is %d", len(document), MaxDocument)
	}
	decode, err := decoder()
	if err != nil {
		return nil, err
	}

	if len(document) > 0 && document[0] == tagSign1 { // the CBOR tag is optional
		document = document[1:]
	}
	var s sign1
	if err := decode.Unmarshal(document, &s); err != nil {
		return nil, fmt.Errorf("COSE_Sign1: %w", err)
	}
	switch {
	case string(s.Protected) != es384:
		return nil, errors.New("protected header must contain only the ES384 algorithm")
	case len(s.Unprotected) > 0:
		return nil, errors.New("the unprotected header is not empty")
	case len(s.Signature) != signatureBytes:
		return nil, fmt.Errorf("signature is %d bytes, want %d", len(s.Signature), signatureBytes)
	}

	var p payload
	if err := decode.Unmarshal(s.Payload, &p); err != nil {
		return nil, fmt.Errorf("payload: %w", err)
	}
	nitroTPM := p.PCRs == nil
	if nitroTPM { // NitroTPM has its platform configuration registers (PCRs) in another field
		p.PCRs, p.NitroTPMPCRs = p.NitroTPMPCRs, nil
	}
	if err := p.check(); err != nil {
		return nil, err
	}

	// The signature covers COSE's Sig_structure: context, protected header, external data (none) and
	// payload.
	signed, err := cbor.Marshal([]any{"Signature1", s.Protected, []byte{}, s.Payload})
	if err != nil {
		return nil, err
	}
	return &Document{
		ModuleID:    p.ModuleID,
		Timestamp:   time.UnixMilli(int64(p.Timestamp)).UTC(),
		PCRs:        p.PCRs,
		NitroTPM:    nitroTPM,
		PublicKey:   p.PublicKey,
		UserData:    p.UserData,
		Nonce:       p.Nonce,
		certificate: p.Certificate,
		bundle:      p.CABundle,
		toBeSigned:  signed,
		signature:   s.Signature,
	}, nil
}

// maxTimestamp is the end of the year 9999 in Unix milliseconds, the last time that RFC 3339 can
// represent.
const maxTimestamp = 253402300799999

// check validates the payload's required fields and size limits. The caller has moved NitroTPMPCRs to
// PCRs, unless the document has both.
func (p *payload) check() error {
	switch {
	case p.ModuleID == "":
		return errors.New("module_id is missing")
	case p.Digest != "SHA384":
		return fmt.Errorf("digest %.16q, want SHA384", p.Digest)
	case p.Timestamp == 0 || p.Timestamp > maxTimestamp:
		return errors.New("timestamp is missing or out of range")
	case len(p.PCRs) == 0 || len(p.PCRs) > maxPCRs || p.NitroTPMPCRs != nil:
		return fmt.Errorf("want exactly one of pcrs and nitrotpm_pcrs, with 1 to %d entries", maxPCRs)
	case len(p.CABundle) == 0:
		return errors.New("cabundle is missing")
	case p.PublicKey != nil && len(p.PublicKey) == 0, len(p.PublicKey) > maxPublicKey:
		return fmt.Errorf("public_key has invalid length %d", len(p.PublicKey))
	case len(p.UserData) > maxUserData, len(p.Nonce) > maxUserData:
		return fmt.Errorf("user_data or nonce is longer than %d bytes", maxUserData)
	}
	for i, pcr := range p.PCRs {
		if n := len(pcr); i >= maxPCRs || (n != 32 && n != 48 && n != 64) { // SHA-256, SHA-384 or SHA-512
			return fmt.Errorf("PCR %d (%d bytes) has an invalid index or length", i, n)
		}
	}
	for _, c := range append([][]byte{p.Certificate}, p.CABundle...) {
		if len(c) == 0 || len(c) > maxCertificate {
			return fmt.Errorf("certificate is %d bytes, want 1 to %d", len(c), maxCertificate)
		}
	}
	return nil
}
