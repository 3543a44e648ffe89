package ciphertext

import (
	"encoding/binary"
	"slices"
)

// AAD returns the additional authenticated data of a message: the blob header, then the encryption
// context sorted bytewise by key, with a 4-byte length before each key and value. The encoding is
// unambiguous, and nil and empty contexts encode identically.
func AAD(head []byte, context map[string]string) []byte {
	size, keys := len(head), make([]string, 0, 16)
	for k, v := range context {
		size += 8 + len(k) + len(v)
		keys = append(keys, k)
	}
	slices.Sort(keys)
	aad := append(make([]byte, 0, size), head...)
	for _, k := range keys {
		aad = appendPart(aad, k)
		aad = appendPart(aad, context[k])
	}
	return aad
}

func appendPart(dst []byte, s string) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(s)))
	return append(dst, s...)
}
