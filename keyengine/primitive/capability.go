package primitive

import "io"

// Values of the MessageType parameter of Sign and Verify.
const (
	Raw        = "RAW"         // the message itself
	Digest     = "DIGEST"      // the message's digest under the algorithm's hash function
	ExternalMu = "EXTERNAL_MU" // the ML-DSA message representative (FIPS 204, algorithm 7, step 6)
	PreHash    = "PRE_HASH"    // the SHA-512 digest that Ed25519ph signs (FIPS 186-5, section 7.8)
)

// PublicKeys is implemented by providers of asymmetric keys.
type PublicKeys interface {
	// PublicKey returns the public key as a DER-encoded SubjectPublicKeyInfo (RFC 5280).
	PublicKey(m Material) (spki []byte, err error)
}

// Signs is implemented by providers whose keys can sign.
type Signs interface {
	// Signer returns a Signer for m, or ErrMaterial if m is not valid for the key spec.
	Signer(m Material) (Signer, error)
}

// Signer signs and verifies with one key. It is safe for concurrent use and returns ErrDestroyed
// once the key material is destroyed.
type Signer interface {
	// Sign signs a message of type Raw, Digest, ExternalMu or PreHash. It fails with ErrInput,
	// ErrAlgorithm, ErrDestroyed or an error from rand.
	Sign(rand io.Reader, algorithm, messageType string, message []byte) ([]byte, error)
	// Verify checks a signature. It fails with ErrSignature, ErrInput, ErrAlgorithm or
	// ErrDestroyed.
	Verify(algorithm, messageType string, message, signature []byte) error
}

// MACs is implemented by providers whose keys compute message authentication codes.
type MACs interface {
	// MAC returns a MAC for m, or ErrMaterial if m is not valid for the key spec.
	MAC(m Material) (MAC, error)
}

// MAC computes and verifies message authentication codes with one key. It is safe for concurrent
// use and returns ErrDestroyed once the key material is destroyed.
type MAC interface {
	// Generate returns the untruncated MAC of message. It fails with ErrAlgorithm or ErrDestroyed.
	Generate(algorithm string, message []byte) ([]byte, error)
	// Verify checks a MAC. It fails with ErrMAC, ErrAlgorithm or ErrDestroyed.
	Verify(algorithm string, message, mac []byte) error
}

// Agrees is implemented by providers whose keys support key agreement (ECDH).
type Agrees interface {
	// Agreement returns an Agreement for m, or ErrMaterial if m is not valid for the key spec.
	Agreement(m Material) (Agreement, error)
}

// Agreement performs ECDH with one private key. It is safe for concurrent use and returns
// ErrDestroyed once the key material is destroyed.
type Agreement interface {
	// Derive returns the raw ECDH shared secret for a peer's public key: the x-coordinate, padded
	// to the field size. It fails with ErrPeer or ErrDestroyed.
	Derive(peerSPKI []byte) ([]byte, error)
}

// Encapsulates is implemented by providers whose keys support a key encapsulation mechanism (KEM).
type Encapsulates interface {
	// KEM returns a KEM for m, or ErrMaterial if m is not valid for the key spec.
	KEM(m Material) (KEM, error)
}

// KEM encapsulates and decapsulates shared secrets with one key. It is safe for concurrent use and
// returns ErrDestroyed once the key material is destroyed.
type KEM interface {
	// Encapsulate returns a new shared secret and its ciphertext. It fails with ErrDestroyed or an
	// error from rand.
	Encapsulate(rand io.Reader) (secret, ciphertext []byte, err error)
	// Decapsulate returns the shared secret of a ciphertext. It uses implicit rejection: an invalid
	// ciphertext yields a deterministic pseudorandom secret, and only a wrong length causes
	// ErrOpen. It may also fail with ErrDestroyed.
	Decapsulate(ciphertext []byte) (secret []byte, err error)
}

// EncryptsBare is implemented by providers of public-key encryption. A "bare" ciphertext is the
// algorithm's raw output, with no header that identifies the key, so anyone with the public key can
// produce one.
type EncryptsBare interface {
	// BareEncrypter returns a BareEncrypter for m, or ErrMaterial if m is not valid for the key
	// spec.
	BareEncrypter(m Material) (BareEncrypter, error)
}

// BareEncrypter performs public-key encryption and decryption with one key pair. It is safe for
// concurrent use and returns ErrDestroyed once the key material is destroyed.
type BareEncrypter interface {
	// Encrypt encrypts plaintext with the public key. It fails with ErrInput if the plaintext is
	// too long, or with ErrAlgorithm, ErrDestroyed or an error from rand.
	Encrypt(rand io.Reader, algorithm string, plaintext []byte) ([]byte, error)
	// Decrypt decrypts with the private key. It fails with ErrOpen, ErrAlgorithm or ErrDestroyed.
	Decrypt(algorithm string, ciphertext []byte) ([]byte, error)
}
