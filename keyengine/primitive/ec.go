package primitive

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/asn1"
	"io"
)

// EC encodes and decodes the keys of a named elliptic curve that crypto/x509 does not support.
// Private keys use PKCS #8 (RFC 5915) and public keys use SubjectPublicKeyInfo (RFC 5480).
type EC struct {
	Curve asn1.ObjectIdentifier
	Bytes int // size of a private scalar
	// Public returns the uncompressed public point for a private scalar, or an error if the scalar
	// is out of range.
	Public func(scalar []byte) ([]byte, error)
}

type pkcs8 struct {
	Version   int
	Algorithm pkix.AlgorithmIdentifier
	Key       []byte
	// Optional PKCS #8 attributes may follow and are ignored.
}

type ecPrivateKey struct {
	Version int
	Scalar  []byte
	Curve   asn1.ObjectIdentifier `asn1:"optional,explicit,tag:0"`
	Public  asn1.BitString        `asn1:"optional,explicit,tag:1"`
}

type publicKeyInfo struct {
	Algorithm pkix.AlgorithmIdentifier
	Key       asn1.BitString
}

// Parse returns the private scalar of a PKCS #8 DER key, or ErrMaterial. If the key embeds a public
// key, it must match the scalar.
func (c EC) Parse(raw []byte) ([]byte, error) {
	var outer pkcs8
	if !IsSingleDER(raw) || decode(raw, &outer) != nil {
		return nil, ErrMaterial
	}
	if outer.Version < 0 || outer.Version > 1 || !c.matchesCurve(outer.Algorithm) {
		return nil, ErrMaterial
	}
	var inner ecPrivateKey
	if err := decode(outer.Key, &inner); err != nil {
		return nil, ErrMaterial
	}
	if inner.Version != 1 || len(inner.Scalar) != c.Bytes {
		return nil, ErrMaterial
	}
	if len(inner.Curve) != 0 && !inner.Curve.Equal(c.Curve) {
		return nil, ErrMaterial
	}
	point, err := c.Public(inner.Scalar)
	if err != nil || (inner.Public.BitLength != 0 && !encodesPoint(inner.Public.RightAlign(), point)) {
		return nil, ErrMaterial
	}
	return inner.Scalar, nil
}

// encodesPoint reports whether b is an uncompressed point, or its compressed form (SEC 1, section 2.3.3).
func encodesPoint(b, point []byte) bool {
	x, parityOfY := point[1:1+len(point)/2], point[len(point)-1]&1
	return bytes.Equal(b, point) || bytes.Equal(b, append([]byte{2 | parityOfY}, x...))
}

// Generate generates a private key from rand.
func (c EC) Generate(rand io.Reader) (m Material, err error) {
	err = Scalar(rand, 8*c.Bytes, func(scalar []byte) (err error) {
		m, err = c.material(scalar)
		return err
	})
	return m, err
}

// Import converts a PKCS #8 DER key to canonical key material, or returns ErrMaterial.
func (c EC) Import(raw []byte) (Material, error) {
	scalar, err := c.Parse(raw)
	if err != nil {
		return Material{}, err
	}
	defer clear(scalar)
	return c.material(scalar)
}

// PublicKey returns the public key of m as a DER SubjectPublicKeyInfo.
func (c EC) PublicKey(m Material) ([]byte, error) {
	return EncodePublicKey(m, c.publicOf, c.spki)
}

func (c EC) publicOf(raw []byte) ([]byte, error) {
	scalar, err := c.Parse(raw)
	if err != nil {
		return nil, err
	}
	defer clear(scalar)
	return c.Public(scalar)
}

// material encodes a private scalar and its public key as PKCS #8 DER, as OpenSSL does.
func (c EC) material(scalar []byte) (Material, error) {
	point, err := c.Public(scalar)
	if err != nil || len(scalar) != c.Bytes {
		return Material{}, ErrMaterial
	}
	inner, err := asn1.Marshal(ecPrivateKey{Version: 1, Scalar: scalar, Public: bits(point)})
	if err != nil {
		return Material{}, ErrMaterial
	}
	defer clear(inner)
	der, err := asn1.Marshal(pkcs8{Algorithm: c.algorithm(), Key: inner})
	if err != nil {
		return Material{}, ErrMaterial
	}
	return own(der), nil
}

// DataKeyPairDER returns a copy of the private key m in the encoding that AWS uses for data key
// pairs. That is PKCS #8, like m itself, except that an elliptic curve key names its curve a second
// time, in the optional parameters of ECPrivateKey (RFC 5915).
func DataKeyPairDER(m Material) []byte {
	raw := m.Bytes()
	var outer pkcs8
	var inner ecPrivateKey
	defer func() {
		clear(outer.Key)
		clear(inner.Scalar)
	}()
	if decode(raw, &outer) != nil || !outer.Algorithm.Algorithm.Equal(idEcPublicKey()) {
		return raw
	}
	if decode(outer.Key, &inner) != nil || decode(outer.Algorithm.Parameters.FullBytes, &inner.Curve) != nil {
		return raw
	}
	defer clear(raw)
	key, _ := asn1.Marshal(inner) // values that were just decoded can be encoded
	defer clear(key)
	der, _ := asn1.Marshal(pkcs8{Algorithm: outer.Algorithm, Key: key})
	return der
}

// spki encodes a public point as a DER SubjectPublicKeyInfo.
func (c EC) spki(point []byte) ([]byte, error) {
	return asn1.Marshal(publicKeyInfo{Algorithm: c.algorithm(), Key: bits(point)})
}

// ParseSPKI returns the public point in a DER SubjectPublicKeyInfo, or ErrPeer. It does not check
// that the point is on the curve.
func (c EC) ParseSPKI(der []byte) ([]byte, error) {
	var info publicKeyInfo
	if len(der) > maxPKCS8 || decode(der, &info) != nil {
		return nil, ErrPeer
	}
	if !c.matchesCurve(info.Algorithm) || info.Key.BitLength%8 != 0 {
		return nil, ErrPeer
	}
	return info.Key.Bytes, nil
}

// idEcPublicKey returns the OID id-ecPublicKey (RFC 5480).
func idEcPublicKey() asn1.ObjectIdentifier { return asn1.ObjectIdentifier{1, 2, 840, 10045, 2, 1} }

func (c EC) algorithm() pkix.AlgorithmIdentifier {
	curve, _ := asn1.Marshal(c.Curve) // cannot fail for a constant OID
	return pkix.AlgorithmIdentifier{Algorithm: idEcPublicKey(), Parameters: asn1.RawValue{FullBytes: curve}}
}

func (c EC) matchesCurve(a pkix.AlgorithmIdentifier) bool {
	var curve asn1.ObjectIdentifier
	return a.Algorithm.Equal(idEcPublicKey()) && decode(a.Parameters.FullBytes, &curve) == nil && curve.Equal(c.Curve)
}

func bits(b []byte) asn1.BitString { return asn1.BitString{Bytes: b, BitLength: 8 * len(b)} }

// decode unmarshals one DER value and rejects trailing data.
func decode(der []byte, to any) error {
	rest, err := asn1.Unmarshal(der, to)
	if err == nil && len(rest) != 0 {
		err = ErrMaterial
	}
	return err
}
