package xks

import (
	"errors"
	"slices"
)

// sealedVersion is the first byte of a stored ciphertext:
//
//	version 1            1 byte
//	metadata   length, then at most 20 bytes
//	IV         length, then 12 or 16 bytes
//	tag                 16
//	ciphertext         any
const sealedVersion = 1

var errSealed = errors.New("malformed external key ciphertext")

// check validates the lengths of the metadata, IV and tag.
func (s *Sealed) check() error {
	switch {
	case len(s.Metadata) > MaxMetadataBytes:
		return errors.New("ciphertextMetadata is longer than 20 bytes")
	case len(s.IV) != 12 && len(s.IV) != 16:
		return errors.New("initializationVector has neither 12 nor 16 bytes")
	case len(s.Tag) != TagBytes:
		return errors.New("authenticationTag does not have 16 bytes")
	}
	return nil
}

// marshal encodes s for embedding in a KMS ciphertext. It requires that s has passed check.
func (s *Sealed) marshal() []byte {
	return slices.Concat([]byte{sealedVersion, byte(len(s.Metadata))}, s.Metadata, []byte{byte(len(s.IV))}, s.IV, s.Tag,
		s.Ciphertext)
}

// unmarshalSealed reverses marshal. The result aliases b.
func unmarshalSealed(b []byte) (*Sealed, error) {
	take := func(n int) (part []byte) {
		if n > len(b) {
			b = nil
			return nil
		}
		part, b = b[:n:n], b[n:]
		return part
	}
	one := func() int {
		if part := take(1); part != nil {
			return int(part[0])
		}
		return 0
	}
	if one() != sealedVersion {
		return nil, errSealed
	}
	s := &Sealed{Metadata: take(one()), IV: take(one()), Tag: take(TagBytes)}
	s.Ciphertext = b
	if s.check() != nil || len(b) == 0 {
		return nil, errSealed
	}
	return s, nil
}
