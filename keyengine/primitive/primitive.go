// Package primitive defines [Material], which holds secret key bytes, and the interfaces for
// cryptographic operations. Each subpackage implements a [Provider] for one group of algorithms,
// and package builtin collects them all.
//
//	set := primitive.NewSet(aesgcm.Provider{})
//	material, err := set.Generate(keyspec.SymmetricDefault, rand)
//	encrypter, err := set.Encrypter(keyspec.SymmetricDefault, material)
//	blob, err := encrypter.Seal(rand, key, context, plaintext)
//
// A Material always prints as "redacted", and decryption and verification errors do not reveal
// their cause. Storage (package keyring), authorization and key states are handled elsewhere.
// Everything in this package is safe for concurrent use.
package primitive

import (
	"errors"
	"io"

	"github.com/meridian-kms/meridian/keyengine/ciphertext"
)

// Errors returned by providers.
var (
	// ErrOpen reports a decryption failure. It deliberately does not reveal the cause.
	ErrOpen = errors.New("ciphertext cannot be decrypted")
	// ErrMaterial reports key material that is not valid for the key spec.
	ErrMaterial = errors.New("invalid key material for this key spec")
	// ErrInput reports input that the algorithm does not accept: a digest of the wrong length, an
	// unsupported message type or an oversized plaintext.
	ErrInput = errors.New("invalid input for this algorithm")
	// ErrAlgorithm reports an algorithm that the key spec does not support.
	ErrAlgorithm = errors.New("key spec does not support this algorithm")
	// ErrSignature reports a signature that is not valid for the message and key.
	ErrSignature = errors.New("signature does not verify")
	// ErrMAC reports a MAC that is not valid for the message and key.
	ErrMAC = errors.New("mac does not verify")
	// ErrPeer reports an ECDH peer key that is not a DER SubjectPublicKeyInfo or not a point on the
	// key's curve.
	ErrPeer = errors.New("peer public key is malformed or on a different curve")
	// ErrSpec reports that a key spec has no provider or does not support the operation.
	ErrSpec = errors.New("key spec does not support this operation")
)

// Provider generates and imports the key material of one key spec. It supports cryptographic
// operations by also implementing capability interfaces such as [Encrypts] and [Signs].
type Provider interface {
	// Spec returns the name of the key spec.
	Spec() string
	// Generate generates key material from rand.
	Generate(rand io.Reader) (Material, error)
	// Import validates raw and copies it into a Material, or returns ErrMaterial.
	Import(raw []byte) (Material, error)
}

// Encrypts is implemented by providers of symmetric encryption, whose CiphertextBlob identifies the
// key.
type Encrypts interface {
	// Encrypter returns an Encrypter for m, or ErrMaterial if m is not valid for the key spec.
	Encrypter(m Material) (Encrypter, error)
}

// Encrypter encrypts and decrypts with one symmetric key. It is safe for concurrent use and returns
// ErrDestroyed once the key material is destroyed.
type Encrypter interface {
	// Seal encrypts plaintext into a CiphertextBlob that identifies key. The key identity and the
	// encryption context are authenticated, so Open needs the same context.
	Seal(rand io.Reader, key ciphertext.Key, context map[string]string, plaintext []byte) ([]byte, error)
	// Open decrypts blob. It fails with ErrOpen or ErrDestroyed.
	Open(blob *ciphertext.Blob, context map[string]string) ([]byte, error)
}
