package attestation

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"io"
)

// oidEnvelopedData and the functions below return the object identifiers used in a CMS message.
func oidEnvelopedData() asn1.ObjectIdentifier {
	return asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 3}
}

func oidData() asn1.ObjectIdentifier { return asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 7, 1} }

func oidOAEP() asn1.ObjectIdentifier { return asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 7} }

func oidMGF1() asn1.ObjectIdentifier { return asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 8} }

func oidSHA256() asn1.ObjectIdentifier { return asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 2, 1} }

func oidAES256CBC() asn1.ObjectIdentifier {
	return asn1.ObjectIdentifier{2, 16, 840, 1, 101, 3, 4, 1, 42}
}

// version is the CMS version of both EnvelopedData and KeyTransRecipientInfo when the recipient is
// identified by subject key identifier.
const version = 2

// keyTransRecipientInfo is defined in RFC 5652, section 6.2.1.
type keyTransRecipientInfo struct {
	Version      int
	KeyID        []byte `asn1:"tag:0"`
	Algorithm    pkix.AlgorithmIdentifier
	EncryptedKey []byte
}

// oaepParameters is RSAES-OAEP-params (RFC 8017), omitting the default empty label.
type oaepParameters struct {
	Hash pkix.AlgorithmIdentifier `asn1:"explicit,tag:0"`
	MGF  pkix.AlgorithmIdentifier `asn1:"explicit,tag:1"`
}

// Seal encrypts plaintext to an RSA public key as a CMS EnvelopedData (RFC 5652): a random AES key
// encrypts the plaintext, and RSA-OAEP encrypts that key. It returns ErrNoKey if the public key cannot
// be used for encryption.
//
// The outer elements use BER indefinite lengths. DER would also be valid CMS, but AWS returns this
// form and the Nitro Enclaves SDK parses no other.
func Seal(random io.Reader, to *rsa.PublicKey, plaintext []byte) ([]byte, error) {
	const keyBytes = 32 // AES-256
	secret := make([]byte, keyBytes+aes.BlockSize)
	defer clear(secret)
	if _, err := io.ReadFull(random, secret); err != nil {
		return nil, fmt.Errorf("generate content key: %w", err)
	}
	key, iv := secret[:keyBytes], bytes.Clone(secret[keyBytes:])
	content, err := encryptCBC(key, iv, plaintext)
	if err != nil {
		return nil, err
	}
	recipients, err := recipientInfos(random, to, key)
	if err != nil {
		return nil, err
	}
	// Build the ASN.1 structures from the inside out. The variables have their names in the RFC.
	var b builder // keeps the first encoding error
	sequence := func(elements ...[]byte) []byte {
		return b.indefinite(asn1.ClassUniversal, asn1.TagSequence, elements...)
	}
	tag0 := func(element []byte) []byte { return b.indefinite(asn1.ClassContextSpecific, 0, element) } // [0]
	encryptedContent := tag0(b.der(content))
	encryptedContentInfo := sequence(b.der(oidData()), b.der(algorithm(&b, oidAES256CBC(), iv)), encryptedContent)
	envelopedData := sequence(b.der(version), recipients, encryptedContentInfo)
	contentInfo := sequence(b.der(oidEnvelopedData()), tag0(envelopedData))
	if b.err != nil {
		return nil, fmt.Errorf("encode CMS message: %w", b.err)
	}
	return contentInfo, nil
}

// encryptCBC encrypts with AES-256-CBC and PKCS #7 padding.
func encryptCBC(key, iv, plaintext []byte) ([]byte, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	pad := aes.BlockSize - len(plaintext)%aes.BlockSize
	out := make([]byte, 0, len(plaintext)+pad)
	out = append(append(out, plaintext...), bytes.Repeat([]byte{byte(pad)}, pad)...)
	cipher.NewCBCEncrypter(block, iv).CryptBlocks(out, out)
	return out, nil
}

// recipientInfos encrypts the content key to the recipient and returns the encoded RecipientInfos
// SET.
func recipientInfos(random io.Reader, to *rsa.PublicKey, key []byte) ([]byte, error) {
	sealed, err := rsa.EncryptOAEP(sha256.New(), random, to, key, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoKey, err)
	}
	spki, err := x509.MarshalPKIXPublicKey(to)
	if err != nil {
		return nil, err
	}
	var b builder
	hash := pkix.AlgorithmIdentifier{Algorithm: oidSHA256(), Parameters: asn1.NullRawValue}
	id := sha256.Sum256(spki)
	info := keyTransRecipientInfo{
		Version:      version,
		KeyID:        id[:], // 32 bytes, as in the responses of AWS
		EncryptedKey: sealed,
		Algorithm: algorithm(&b, oidOAEP(), oaepParameters{
			Hash: hash, MGF: algorithm(&b, oidMGF1(), hash),
		}),
	}
	set := b.der(asn1.RawValue{Class: asn1.ClassUniversal, Tag: asn1.TagSet, IsCompound: true, Bytes: b.der(info)})
	return set, b.err
}

func algorithm(b *builder, id asn1.ObjectIdentifier, parameters any) pkix.AlgorithmIdentifier {
	return pkix.AlgorithmIdentifier{Algorithm: id, Parameters: asn1.RawValue{FullBytes: b.der(parameters)}}
}

// builder encodes ASN.1 values and records the first error.
type builder struct{ err error }

// der returns the DER encoding of v.
func (b *builder) der(v any) []byte {
	der, err := asn1.Marshal(v)
	if b.err == nil {
		b.err = err
	}
	return der
}

// indefinite wraps parts in a constructed BER element of indefinite length.
func (b *builder) indefinite(class, tag int, parts ...[]byte) []byte {
	const constructed, indefinite = 0x20, 0x80
	out := []byte{byte(class<<6 | constructed | tag), indefinite}
	for _, p := range parts {
		out = append(out, p...)
	}
	return append(out, 0, 0)
}
