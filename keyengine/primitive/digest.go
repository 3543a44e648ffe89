package primitive

import (
	"crypto"
	_ "crypto/sha256" // register the hashes with crypto.Hash
	_ "crypto/sha512"
)

// Hash returns the SHA-2 function for an algorithm name suffix: "SHA_256", "SHA_384" or "SHA_512".
func Hash(name string) (crypto.Hash, bool) {
	switch name {
	case "SHA_256":
		return crypto.SHA256, true
	case "SHA_384":
		return crypto.SHA384, true
	case "SHA_512":
		return crypto.SHA512, true
	}
	return 0, false
}

// DigestOf hashes a Raw message and returns a Digest message unchanged. It returns ErrInput for any
// other message type or a digest of the wrong length.
func DigestOf(hash crypto.Hash, messageType string, message []byte) ([]byte, error) {
	switch {
	case messageType == Raw:
		h := hash.New()
		h.Write(message)
		return h.Sum(nil), nil
	case messageType == Digest && len(message) == hash.Size():
		return message, nil
	}
	return nil, ErrInput
}
