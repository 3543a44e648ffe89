package aesgcm

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"

	"github.com/meridian-kms/meridian/keyengine/ciphertext"
)

// label is the KDF label that domain-separates message keys from other keys derived from the same
// material.
const label = "meridian/message/1"

// messageKey derives a per-message AES key, so that the limit on random IVs per AES-GCM key (NIST
// SP 800-38D, section 8.3) does not apply to the key material.
func messageKey(material []byte, salt [ciphertext.SaltBytes]byte) []byte {
	fixed := append([]byte(label), 0)
	fixed = append(fixed, salt[:]...)
	fixed = binary.BigEndian.AppendUint32(fixed, 8*keyBytes)
	return counterKDF(material, fixed)[:keyBytes]
}

// counterKDF computes one block of the counter-mode KDF of NIST SP 800-108r1, section 4.1, with
// HMAC-SHA-256 and a 32-bit counter before the fixed input.
func counterKDF(key, fixed []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte{0, 0, 0, 1})
	h.Write(fixed)
	return h.Sum(nil)
}
