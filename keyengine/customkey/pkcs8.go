package customkey

import (
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"strconv"
)

// privateKey is the ASN.1 PrivateKeyInfo of PKCS #8. For an EC key, Key holds an ecPrivateKey.
type privateKey struct {
	Version   int
	Algorithm pkix.AlgorithmIdentifier
	Key       []byte
}

type ecPrivateKey struct {
	Version int
	Scalar  []byte
	Curve   asn1.ObjectIdentifier `asn1:"optional,explicit,tag:0"`
	Public  asn1.BitString        `asn1:"optional,explicit,tag:1"`
}

func oidEC() asn1.ObjectIdentifier { return asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1} }

// FromSEC1 converts a SEC 1 EC private key to PKCS #8. Unlike crypto/x509, it supports any named
// curve.
func FromSEC1(der []byte) ([]byte, bool) {
	var key ecPrivateKey
	if rest, err := asn1.Unmarshal(der, &key); err != nil || len(rest) > 0 || len(key.Curve) == 0 {
		return nil, false
	}
	curve, err := asn1.Marshal(key.Curve)
	if err != nil {
		return nil, false
	}
	key.Curve = nil
	inner, err := asn1.Marshal(key)
	if err != nil {
		return nil, false
	}
	algorithm := pkix.AlgorithmIdentifier{Algorithm: oidEC(), Parameters: asn1.RawValue{FullBytes: curve}}
	out, err := asn1.Marshal(privateKey{0, algorithm, inner})
	return out, err == nil
}

// FromPKCS1 converts a PKCS #1 RSA private key to PKCS #8.
func FromPKCS1(der []byte) ([]byte, bool) {
	key, err := x509.ParsePKCS1PrivateKey(der)
	if err != nil {
		return nil, false
	}
	out, err := x509.MarshalPKCS8PrivateKey(key)
	return out, err == nil
}

// SpecOf infers the key spec of a PKCS #8 private key from its RSA modulus size or its curve.
func SpecOf(der []byte) (string, bool) {
	var outer privateKey
	if _, err := asn1.Unmarshal(der, &outer); err != nil {
		return "", false
	}
	if !outer.Algorithm.Algorithm.Equal(oidEC()) {
		key, err := x509.ParsePKCS8PrivateKey(der)
		if k, ok := key.(*rsa.PrivateKey); err == nil && ok {
			return "RSA_" + strconv.Itoa(k.N.BitLen()), true
		}
		return "", false
	}
	var curve asn1.ObjectIdentifier
	if _, err := asn1.Unmarshal(outer.Algorithm.Parameters.FullBytes, &curve); err != nil {
		return "", false
	}
	specByCurve := map[string]string{
		"1.2.840.10045.3.1.7": "ECC_NIST_P256",
		"1.3.132.0.34":        "ECC_NIST_P384",
		"1.3.132.0.35":        "ECC_NIST_P521",
		"1.3.132.0.10":        "ECC_SECG_P256K1",
	}
	spec, ok := specByCurve[curve.String()]
	return spec, ok
}
