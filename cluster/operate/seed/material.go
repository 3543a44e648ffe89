package seed

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// hex parses the hex-encoded material of a symmetric or HMAC key.
func (r *reader) hex(n *yaml.Node, k *Key) {
	b, err := hex.DecodeString(strings.TrimSpace(n.Value))
	if n.Kind != yaml.ScalarNode || err != nil || len(b) == 0 {
		r.Fail(n, "key material must be hexadecimal digits")
		return
	}
	k.Material = b
}

// pem parses a PEM private key into PKCS #8, and infers the key spec if k has none.
func (r *reader) pem(n *yaml.Node, k *Key) {
	block, rest := pem.Decode([]byte(n.Value))
	if block == nil || strings.TrimSpace(string(rest)) != "" {
		r.Fail(n, "expected exactly one PEM-encoded private key")
		return
	}
	der, ok := block.Bytes, true
	switch block.Type {
	case "PRIVATE KEY":
		der = withoutExpandedKey(der)
	case "EC PRIVATE KEY":
		der, ok = customkey.FromSEC1(der)
	case "RSA PRIVATE KEY":
		der, ok = customkey.FromPKCS1(der)
	default:
		r.Fail(n, "PEM block type %.40q is not a private key", block.Type)
		return
	}
	if !ok {
		r.Fail(n, "cannot parse the private key")
		return
	}
	k.Material = der
	if k.Create.KeySpec == nil {
		found, ok := customkey.SpecOf(der)
		if !ok {
			r.Fail(n, "cannot infer the key spec from the private key: set keySpec")
			k.Material = nil
			return
		}
		k.Create.KeySpec = new(kmsapi.KeySpec(found))
	}
}

// withoutExpandedKey converts an ML-DSA key that has both its seed and its expanded form (RFC 9881), as OpenSSL
// writes it, to the seed-only form that KMS imports. It returns any other PKCS #8 key unchanged.
func withoutExpandedKey(der []byte) []byte {
	var key struct {
		Version    int
		Algorithm  pkix.AlgorithmIdentifier
		PrivateKey []byte
	}
	if _, err := asn1.Unmarshal(der, &key); err != nil {
		return der
	}
	var both struct{ Seed, Expanded []byte }
	if _, err := asn1.Unmarshal(key.PrivateKey, &both); err != nil {
		return der
	}
	key.PrivateKey, _ = asn1.MarshalWithParams(both.Seed, "tag:0") // decoded values always encode
	der, _ = asn1.Marshal(key)
	return der
}
