package attestationtest

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

// Enclave is a fake attested party that holds an RSA key.
type Enclave struct{ key *rsa.PrivateKey }

// NewEnclave returns an enclave with a new RSA key of 2048 bits.
func NewEnclave() *Enclave { return &Enclave{must(rsa.GenerateKey(rand.Reader, 2048))} }

// PublicKey returns the enclave's public key as a DER SubjectPublicKeyInfo.
func (e *Enclave) PublicKey() []byte { return must(x509.MarshalPKIXPublicKey(&e.key.PublicKey)) }

// RSA returns the enclave's RSA public key.
func (e *Enclave) RSA() *rsa.PublicKey { return &e.key.PublicKey }

// PrivateKey returns the enclave's private key as PKCS #8 PEM, for use with tools such as OpenSSL.
func (e *Enclave) PrivateKey() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(e.key))})
}

// Open decrypts a CMS message that was encrypted to the enclave.
func (e *Enclave) Open(message []byte) ([]byte, error) {
	m, err := parseMessage(message)
	if err != nil {
		return nil, err
	}
	key, err := rsa.DecryptOAEP(sha256.New(), nil, e.key, m.key, nil)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	if len(m.content) == 0 || len(m.content)%aes.BlockSize != 0 || len(m.iv) != aes.BlockSize {
		return nil, errors.New("ciphertext or IV length does not match the AES block size")
	}
	cipher.NewCBCDecrypter(block, m.iv).CryptBlocks(m.content, m.content)
	pad := int(m.content[len(m.content)-1])
	if pad < 1 || pad > aes.BlockSize {
		return nil, fmt.Errorf("invalid padding length %d", pad)
	}
	return m.content[:len(m.content)-pad], nil
}

// message holds the encrypted content key, IV and ciphertext of a CMS EnvelopedData.
type message struct{ key, iv, content []byte }

// parseMessage parses a CMS message as AWS's clients do: the outer elements must have indefinite
// lengths, and the inner ones must be DER. It returns the encrypted content key, the IV and the
// ciphertext.
func parseMessage(b []byte) (m message, err error) {
	const indefiniteLength, endOfContents = 0x80, "\x00\x00"
	// expectHeaders and read consume the start of b. After the first error, they do nothing.
	expectHeaders := func(want ...byte) {
		for _, w := range want {
			if err != nil {
				return
			}
			if len(b) < 2 || b[0] != w || b[1] != indefiniteLength {
				err = fmt.Errorf("want tag %#x with indefinite length at %d bytes from the end", w, len(b))
				return
			}
			b = b[2:]
		}
	}
	read := func(v any) {
		if err == nil {
			b, err = asn1.Unmarshal(b, v)
		}
	}

	var kind, contentKind asn1.ObjectIdentifier
	var version int
	var recipients []struct {
		Version      int
		KeyID        []byte `asn1:"tag:0"`
		Algorithm    asn1.RawValue
		EncryptedKey []byte
	}
	var algorithm struct {
		ID asn1.ObjectIdentifier
		IV []byte
	}

	const sequence, tagged = 0x30, 0xa0
	expectHeaders(sequence) // ContentInfo
	read(&kind)
	expectHeaders(tagged, sequence) // EnvelopedData
	read(&version)
	if err == nil {
		b, err = asn1.UnmarshalWithParams(b, &recipients, "set")
	}
	expectHeaders(sequence) // EncryptedContentInfo
	read(&contentKind)
	read(&algorithm)
	expectHeaders(tagged)
	read(&m.content)
	if err != nil {
		return m, err
	}

	if string(b) != strings.Repeat(endOfContents, 5) { // one for each header above
		return m, fmt.Errorf("got trailer %x, want five end-of-contents markers", b)
	}
	if len(recipients) != 1 || version != 2 || recipients[0].Version != 2 {
		return m, fmt.Errorf("got %d recipients and version %d, want 1 recipient and version 2",
			len(recipients), version)
	}
	const envelopedData, data, aes256CBC = "1.2.840.113549.1.7.3", "1.2.840.113549.1.7.1", "2.16.840.1.101.3.4.1.42"
	if kind.String() != envelopedData || contentKind.String() != data || algorithm.ID.String() != aes256CBC {
		return m, fmt.Errorf("unexpected content types %v and %v or algorithm %v", kind, contentKind, algorithm.ID)
	}

	m.key, m.iv = recipients[0].EncryptedKey, algorithm.IV
	return m, nil
}
