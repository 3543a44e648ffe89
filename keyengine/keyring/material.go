package keyring

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// MaterialID computes the ID of a key material. For family.OriginAWS, b is 32 random bytes, so the
// ID reveals nothing about the material. For family.OriginExternal, b is the material itself, so
// the same import gets the same ID in every Region. MaterialID panics for any other origin.
func MaterialID(origin string, keyID string, b []byte) family.MaterialID {
	var prefix string
	switch origin {
	case family.OriginAWS:
		prefix = "meridian/material/random/1"
		if len(b) != 32 {
			panic("keyring: a material ID requires 32 random bytes")
		}
	case family.OriginExternal:
		prefix = "meridian/material/imported/1"
	default:
		panic("keyring: no material ID for origin " + origin)
	}
	h := sha256.New()
	h.Write([]byte(prefix))
	h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(keyID))))
	h.Write([]byte(keyID))
	h.Write(b)
	return family.MaterialID(h.Sum(nil))
}
