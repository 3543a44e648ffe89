// Package keyspec lists every key spec of the KMS service model with its usages, algorithms and
// input limits. The algorithms are implemented under keyengine/primitive.
//
//	spec, ok := keyspec.Lookup("RSA_2048")
//	usage, ok := spec.Usage("SIGN_VERIFY")
//	alg, ok := usage.Algorithm("RSASSA_PSS_SHA_256")
//
// Names are the service model's, as plain strings. The slices in a Spec are shared and must not be
// modified.
package keyspec

import "slices"

// Class is the type of a key: symmetric, asymmetric or HMAC. An alias can only move between keys of
// the same class.
type Class uint8

// The classes of key specs.
const (
	Symmetric Class = iota + 1
	Asymmetric
	HMAC
)

// Spec describes a KMS key spec, such as RSA_2048.
type Spec struct {
	Name            string
	Class           Class
	Usages          []Usage
	Importable      bool // keys may have origin EXTERNAL
	CustomStore     bool // keys may be in a custom key store
	Rotates         bool // supports on-demand and (for origin AWS_KMS) automatic rotation
	OnlyInPartition string
	NotInPartition  string
	KeyBytes        int // raw key length; 0 if the material is a PKCS #8 private key
}

// Usage is a key usage, such as SIGN_VERIFY, and the algorithms that a spec supports for it.
type Usage struct {
	Name       string
	Algorithms []Algorithm
}

// Algorithm is a KMS algorithm name and its input size limits.
type Algorithm struct {
	Name         string
	MaxBytes     int // maximum plaintext or raw message size; 0 if unsupported
	DigestBytes  int // exact size of a DIGEST message; 0 if unsupported
	MuBytes      int // exact size of an EXTERNAL_MU message (ML-DSA); 0 if unsupported
	PreHashBytes int // exact size of a PRE_HASH message (Ed25519ph); 0 if unsupported
}

// Names of key usages.
const (
	EncryptDecrypt = "ENCRYPT_DECRYPT"
	SignVerify     = "SIGN_VERIFY"
	MAC            = "GENERATE_VERIFY_MAC"
	KeyAgreement   = "KEY_AGREEMENT"
	Encapsulation  = "ENCAPSULATE_DECAPSULATE"
)

// Names of the key specs that other packages refer to.
const (
	SymmetricDefault = "SYMMETRIC_DEFAULT"
)

// Lookup returns the key spec with the given name.
func Lookup(name string) (Spec, bool) {
	for _, s := range All() {
		if s.Name == name {
			return s, true
		}
	}
	return Spec{}, false
}

// In reports whether the spec is available in an AWS partition.
func (s Spec) In(partition string) bool {
	return (s.OnlyInPartition == "" || s.OnlyInPartition == partition) && s.NotInPartition != partition
}

// Usage returns the named key usage, if the spec supports it.
func (s Spec) Usage(name string) (Usage, bool) {
	i := slices.IndexFunc(s.Usages, func(u Usage) bool { return u.Name == name })
	if i < 0 {
		return Usage{}, false
	}
	return s.Usages[i], true
}

// DefaultUsage returns the key usage that applies when CreateKey omits KeyUsage, or "" if KeyUsage
// is required. Only the symmetric spec has a default, even though some other specs have a single
// usage.
func (s Spec) DefaultUsage() string {
	if s.Class == Symmetric {
		return EncryptDecrypt
	}
	return ""
}

// Algorithm returns the named algorithm, if the usage supports it.
func (u Usage) Algorithm(name string) (Algorithm, bool) {
	i := slices.IndexFunc(u.Algorithms, func(a Algorithm) bool { return a.Name == name })
	if i < 0 {
		return Algorithm{}, false
	}
	return u.Algorithms[i], true
}

// Names returns the names of the usage's algorithms in the order AWS lists them.
func (u Usage) Names() []string {
	names := make([]string, len(u.Algorithms))
	for i, a := range u.Algorithms {
		names[i] = a.Name
	}
	return names
}
