// Package customkey converts the key IDs and key material that users choose for LocalStack and
// local-kms to the forms that Meridian stores. The conversions are deterministic and must never
// change, or re-created keys would not decrypt their earlier ciphertexts.
package customkey

import (
	"bytes"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
)

// MaterialTag is the CreateKey tag whose value is the base64 of the key material.
const MaterialTag = "_custom_key_material_"

// The CreateKey tags whose value is the key's ID. If a request has both, LocalStack's applies.
const (
	LocalStackIDTag = "_custom_id_"
	FlociIDTag      = "floci:override-id"
)

// ID returns name if it is a valid ID for this kind of key, and otherwise an ID derived from name.
// Ciphertexts and the event log can hold only IDs in AWS's format.
func ID(name string, multiRegion bool) string {
	if arn.ValidKeyID(name) && arn.IsMultiRegion(name) == multiRegion {
		return name
	}
	sum := sha256.Sum256([]byte("meridian/custom-id/1/" + name))
	return arn.NewKeyID([16]byte(sum[:16]), multiRegion)
}

// Material returns a copy of raw in the import format of the key spec. It does not validate the
// result.
func Material(spec string, raw []byte) []byte {
	switch {
	case spec == keyspec.SymmetricDefault && len(raw) != sha256.Size: // LocalStack also takes AES-128 and AES-192 keys
		sum := sha256.Sum256(raw)
		return sum[:]
	case spec == "HMAC_224":
		return hmacKey(sha256.New224(), raw)
	case spec == "HMAC_256":
		return hmacKey(sha256.New(), raw)
	case spec == "HMAC_384":
		return hmacKey(sha512.New384(), raw)
	case spec == "HMAC_512":
		return hmacKey(sha512.New(), raw)
	case strings.HasPrefix(spec, "ECC_"):
		if der, ok := FromSEC1(raw); ok {
			return der
		}
	}
	return bytes.Clone(raw)
}

// hmacKey returns a key of a length that AWS accepts and that yields the same MACs as raw. HMAC
// itself hashes long keys and pads short ones with zeros (RFC 2104).
func hmacKey(h hash.Hash, raw []byte) []byte {
	if len(raw) > h.BlockSize() {
		h.Write(raw)
		return h.Sum(nil)
	}
	key := make([]byte, max(len(raw), h.Size()))
	copy(key, raw)
	return key
}
