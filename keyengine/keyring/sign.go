package keyring

import "crypto/ed25519"

// Domain separators for signatures. The signed data is the domain followed by the message, so no
// domain may be a prefix of another.
const (
	DomainEnvelope    = "meridian/envelope/1"
	DomainRecord      = "meridian/record/1"
	DomainCertificate = "meridian/certificate/1"
)

// Sign signs a message with the Region's Ed25519 key. Signatures are deterministic.
func (r *Ring) Sign(domain string, message []byte) []byte {
	return r.sign(inDomain(domain, message))
}

// SignNonce signs a NATS broker's authentication challenge with the Region's nkey.
func (r *Ring) SignNonce(nonce []byte) ([]byte, error) { return r.signNonce(nonce) }

// Verify reports whether sig is a valid signature of message in the given domain. It returns false
// if the public key or signature has the wrong length.
func Verify(public []byte, domain string, message, sig []byte) bool {
	return len(public) == ed25519.PublicKeySize && ed25519.Verify(public, inDomain(domain, message), sig)
}

func inDomain(domain string, message []byte) []byte {
	return append([]byte(domain), message...)
}
