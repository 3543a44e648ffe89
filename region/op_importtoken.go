package region

import (
	"errors"
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/primitive"
	"github.com/meridian-kms/meridian/keyengine/primitive/keywrap"
)

const (
	importTokenPurpose = "import"
	importTokenVersion = 1
	importTokenTTL     = 24 * time.Hour
)

// API errors for invalid ImportKeyMaterial input. AWS sends them without a message.
var (
	// errImportToken is returned for any import token that is invalid or belongs to another key.
	errImportToken = &kmsapi.Error{Code: kmsapi.InvalidImportTokenException}
	// errUnwrap is returned for every failure to unwrap or parse imported material, to avoid a
	// padding oracle.
	errUnwrap = &kmsapi.Error{Code: kmsapi.InvalidCiphertextException}
)

// importToken is the plaintext of an import token. The field order is the wire format.
type importToken struct {
	_          struct{} `cbor:",toarray"`
	Version    uint64
	Account    string
	KeyID      string
	Region     string
	Algorithm  string // wrapping algorithm
	Wrapper    string // wrapping key spec
	Expires    int64  // Region time in Unix milliseconds
	PrivateKey []byte // private wrapping key
}

// sealImportToken encrypts t, together with the private wrapping key, into an import token.
func (im *importer) sealImportToken(t importToken, private primitive.Material) ([]byte, error) {
	t.PrivateKey = private.Bytes()
	defer clear(t.PrivateKey)
	plaintext := canonical.Marshal(t)
	defer clear(plaintext)
	return im.Ring.SealToken(im.Random, importTokenPurpose, plaintext)
}

// openImportToken decrypts a client's import token and returns it with its private wrapping key.
// The only error is errImportToken.
func (im *importer) openImportToken(sealed []byte) (*importToken, primitive.Material, error) {
	plaintext, err := im.Ring.OpenToken(importTokenPurpose, sealed)
	if err != nil {
		return nil, primitive.Material{}, errImportToken
	}
	defer clear(plaintext)
	t := new(importToken)
	if canonical.Unmarshal(plaintext, t) != nil || t.Version != importTokenVersion {
		return nil, primitive.Material{}, errImportToken
	}
	private := primitive.NewMaterial(t.PrivateKey)
	clear(t.PrivateKey)
	t.PrivateKey = nil
	return t, private, nil
}

// openWrapped decrypts imported key material using the token's wrapping algorithm. It returns
// errUnwrap for invalid input; any other error is internal.
func (im *importer) openWrapped(t *importToken, private primitive.Material, wrapped []byte) ([]byte, error) {
	algorithm := t.Algorithm // what the private wrapping key decrypts with
	switch t.Algorithm {
	case "RSA_AES_KEY_WRAP_SHA_1":
		algorithm = "RSAES_OAEP_SHA_1"
	case "RSA_AES_KEY_WRAP_SHA_256":
		algorithm = "RSAES_OAEP_SHA_256"
	}
	// With RSA_AES_KEY_WRAP, wrapped is an RSA-encrypted AES key followed by the AES-wrapped material.
	hybrid := algorithm != t.Algorithm
	var aesWrapped []byte
	if hybrid {
		var bits int
		_, err := fmt.Sscanf(t.Wrapper, "RSA_%d", &bits) // Wrapper is the wrapping key's spec
		if err != nil || len(wrapped) <= bits/8 {
			return nil, errUnwrap
		}
		wrapped, aesWrapped = wrapped[:bits/8], wrapped[bits/8:] // an RSA ciphertext is as long as the modulus
	}
	decrypter, err := im.Primitives.BareEncrypter(t.Wrapper, private)
	if err != nil {
		return nil, fmt.Errorf("load wrapping key: %w", err)
	}
	raw, err := decrypter.Decrypt(algorithm, wrapped)
	if err == nil && hybrid {
		kek := raw
		defer clear(kek)
		raw, err = keywrap.Unwrap(kek, aesWrapped)
	}
	switch {
	case errors.Is(err, primitive.ErrOpen):
		return nil, errUnwrap
	case err != nil:
		return nil, fmt.Errorf("unwrap imported key material: %w", err)
	}
	return raw, nil
}
