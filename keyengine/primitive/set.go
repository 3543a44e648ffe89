package primitive

import (
	"fmt"
	"io"
)

// Set is a registry of providers by key spec. The zero Set is empty.
type Set struct{ providers map[string]Provider }

// NewSet returns a Set of the given providers. It panics if two have the same key spec.
func NewSet(providers ...Provider) Set {
	s := Set{providers: map[string]Provider{}}
	for _, p := range providers {
		if _, twice := s.providers[p.Spec()]; twice {
			panic("primitive: duplicate provider for " + p.Spec())
		}
		s.providers[p.Spec()] = p
	}
	return s
}

// Lookup returns the provider of a key spec.
func (s Set) Lookup(spec string) (Provider, bool) {
	p, ok := s.providers[spec]
	return p, ok
}

// Generate generates key material for a key spec.
func (s Set) Generate(spec string, rand io.Reader) (Material, error) {
	p, err := providerAs[Provider](s, spec, "generate")
	if err != nil {
		return Material{}, err
	}
	return p.Generate(rand)
}

// Import validates raw for a key spec and copies it into a Material.
func (s Set) Import(spec string, raw []byte) (Material, error) {
	p, err := providerAs[Provider](s, spec, "import")
	if err != nil {
		return Material{}, err
	}
	return p.Import(raw)
}

// Encrypter returns an Encrypter for key material of the given spec.
func (s Set) Encrypter(spec string, m Material) (Encrypter, error) {
	p, err := providerAs[Encrypts](s, spec, "encrypt with")
	if err != nil {
		return nil, err
	}
	return p.Encrypter(m)
}

// PublicKey returns the DER SubjectPublicKeyInfo for key material of the given spec.
func (s Set) PublicKey(spec string, m Material) ([]byte, error) {
	p, err := providerAs[PublicKeys](s, spec, "public key of")
	if err != nil {
		return nil, err
	}
	return p.PublicKey(m)
}

// Signer returns a Signer for key material of the given spec.
func (s Set) Signer(spec string, m Material) (Signer, error) {
	p, err := providerAs[Signs](s, spec, "sign with")
	if err != nil {
		return nil, err
	}
	return p.Signer(m)
}

// MAC returns a MAC for key material of the given spec.
func (s Set) MAC(spec string, m Material) (MAC, error) {
	p, err := providerAs[MACs](s, spec, "authenticate with")
	if err != nil {
		return nil, err
	}
	return p.MAC(m)
}

// Agreement returns an ECDH Agreement for key material of the given spec.
func (s Set) Agreement(spec string, m Material) (Agreement, error) {
	p, err := providerAs[Agrees](s, spec, "agree with")
	if err != nil {
		return nil, err
	}
	return p.Agreement(m)
}

// KEM returns a KEM for key material of the given spec.
func (s Set) KEM(spec string, m Material) (KEM, error) {
	p, err := providerAs[Encapsulates](s, spec, "encapsulate with")
	if err != nil {
		return nil, err
	}
	return p.KEM(m)
}

// BareEncrypter returns a public-key encrypter for key material of the given spec.
func (s Set) BareEncrypter(spec string, m Material) (BareEncrypter, error) {
	p, err := providerAs[EncryptsBare](s, spec, "encrypt with")
	if err != nil {
		return nil, err
	}
	return p.BareEncrypter(m)
}

// providerAs returns the key spec's provider as interface C, or ErrSpec if it does not implement C.
func providerAs[C any](s Set, spec, purpose string) (C, error) {
	c, ok := s.providers[spec].(C)
	if !ok {
		return c, fmt.Errorf("%s %s: %w", purpose, spec, ErrSpec)
	}
	return c, nil
}
