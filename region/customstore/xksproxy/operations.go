package xksproxy

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"slices"

	"github.com/meridian-kms/meridian/region/customstore/xks"
)

// apiError is an XKS error response that implements error.
type apiError xks.ErrorResponse

func (e *apiError) Error() string { return string(e.Name) + ": " + e.Message }

func errorf(name xks.ErrorName, format string, args ...any) error {
	message := fmt.Sprintf(format, args...)
	return &apiError{name, message[:min(len(message), 511)]}
}

// decode parses a request and returns it with its metadata and any error injected by the active
// fault.
func decode[T any](
	s *Settings, operation string, body []byte, metadata func(*T) *xks.Metadata,
) (*T, xks.Metadata, error) {
	request := new(T)
	if err := xks.Decode(body, request); err != nil {
		return nil, *metadata(request), errorf(xks.ValidationException, "%+q", err.Error())
	}
	return request, *metadata(request), s.Fault.errorFor(operation)
}

func requestMetadata(r *xks.MetadataRequest) *xks.Metadata { return &r.Metadata }
func encryptMetadata(r *xks.EncryptRequest) *xks.Metadata  { return &r.Metadata }
func decryptMetadata(r *xks.DecryptRequest) *xks.Metadata  { return &r.RequestMetadata }

// operate dispatches a request to the handler of an XKS operation.
func (s *Settings) operate(operation, key string, body []byte) (response any, meta xks.Metadata, err error) {
	switch operation {
	case health:
		_, meta, err = decode(s, operation, body, requestMetadata)
		return s.health(), meta, err
	case metadata:
		_, meta, err = decode(s, operation, body, requestMetadata)
		if err == nil {
			response, err = s.describe(key)
		}
	case encrypt:
		var request *xks.EncryptRequest
		request, meta, err = decode(s, operation, body, encryptMetadata)
		if err == nil {
			response, err = s.encrypt(key, request)
		}
	case decrypt:
		var request *xks.DecryptRequest
		request, meta, err = decode(s, operation, body, decryptMetadata)
		if err == nil {
			response, err = s.decrypt(key, request)
		}
	}
	return response, meta, err
}

func (s *Settings) health() *xks.HealthResponse {
	r := &xks.HealthResponse{
		ProxyFleetSize: 1, ProxyVendor: "Meridian", ProxyModel: "meridian xks-proxy", ManagerVendor: "Meridian",
		Managers: []xks.KeyManager{{ID: "settings", Model: "a file", Health: xks.Active}},
	}
	if s.Fault == Unavailable {
		r.Managers[0].Health = xks.Unavailable
	}
	return r
}

func (s *Settings) describe(id string) (*xks.KeyResponse, error) {
	k := s.Key(id)
	switch {
	case k == nil:
		return nil, errorf(xks.KeyNotFoundException, "key %q not found", id)
	case k.Disabled:
		return &xks.KeyResponse{Spec: xks.AES256, Usage: k.Usage, Status: xks.Disabled}, nil
	}
	return &xks.KeyResponse{Spec: xks.AES256, Usage: k.Usage, Status: xks.Enabled}, nil
}

// usable returns the key with the given ID if it is enabled and allows the algorithm and usages.
func (s *Settings) usable(id, algorithm string, usages ...string) (*Key, error) {
	k := s.Key(id)
	switch {
	case algorithm != xks.AESGCM:
		return nil, errorf(xks.ValidationException, "encryptionAlgorithm must be %s", xks.AESGCM)
	case k == nil:
		return nil, errorf(xks.KeyNotFoundException, "key %q not found", id)
	case k.Disabled:
		return nil, errorf(xks.InvalidStateException, "the key %q is disabled", id)
	}
	for _, usage := range usages {
		if !slices.Contains(k.Usage, usage) {
			return nil, errorf(xks.InvalidKeyUsageException, "key %q does not allow %s", id, usage)
		}
	}
	if s.Fault == OtherKey {
		other := *k
		other.Materials = slices.Clone(k.Materials)
		for i, m := range other.Materials {
			other.Materials[i] = slices.Concat(m[1:], m[:1])
		}
		return &other, nil
	}
	return k, nil
}

// encrypt implements the XKS proxy API's Encrypt with the external key id. On request, it adds a
// ciphertext data integrity value. If the Corrupt fault is injected, it then damages the
// authentication tag.
func (s *Settings) encrypt(id string, r *xks.EncryptRequest) (*xks.EncryptResponse, error) {
	usages := []string{xks.UsageEncrypt}
	switch r.Integrity {
	case "":
	case xks.SHA256:
		usages = append(usages, xks.UsageDecrypt) // an integrity value guarantees decryptability, which is tested below
	default:
		return nil, errorf(xks.ValidationException, "ciphertextDataIntegrityValueAlgorithm must be %s", xks.SHA256)
	}
	k, err := s.usable(id, r.Algorithm, usages...)
	if err != nil {
		return nil, err
	}
	sealed := k.seal(r.Plaintext, r.AAD)
	response := &xks.EncryptResponse{Sealed: *sealed}
	if r.Integrity != "" {
		// Compute before the trial decryption, so that later corruption is detected.
		response.Integrity = sealed.Digest(r.AAD)
		if plaintext, ok := k.open(sealed, r.AAD); !ok || !bytes.Equal(plaintext, r.Plaintext) {
			return nil, errorf(xks.InternalException, "the new ciphertext failed a trial decryption")
		}
	}
	if s.Fault == Corrupt {
		response.Tag[0] ^= 1
	}
	return response, nil
}

func (s *Settings) decrypt(id string, r *xks.DecryptRequest) (*xks.DecryptResponse, error) {
	k, err := s.usable(id, r.Algorithm, xks.UsageDecrypt)
	if err != nil {
		return nil, err
	}
	plaintext, ok := k.open(&r.Sealed, r.AAD)
	if !ok {
		return nil, errorf(xks.InvalidCiphertextException,
			"the ciphertext does not match the key or additional authenticated data")
	}
	if s.Fault == Corrupt && len(plaintext) > 0 {
		plaintext[0] ^= 1
	}
	return &xks.DecryptResponse{Plaintext: plaintext}, nil
}

// seal encrypts with the newest key material and stores its 1-based version as the ciphertext
// metadata.
func (k *Key) seal(plaintext, aad []byte) *xks.Sealed {
	number := len(k.Materials)
	aead := cipherOf(k.Materials[number-1])
	s := &xks.Sealed{Metadata: []byte{byte(number)}, IV: random(aead.NonceSize())}
	both := aead.Seal(nil, s.IV, plaintext, xks.EncodeAAD(aad, s.Metadata))
	s.Ciphertext, s.Tag = both[:len(plaintext)], both[len(plaintext):]
	return s
}

func (k *Key) open(s *xks.Sealed, aad []byte) (plaintext []byte, ok bool) {
	// The metadata is one byte: the number of the key's material, counted from 1.
	if len(s.Metadata) != 1 || len(s.Tag) != xks.TagBytes {
		return nil, false
	}
	number := int(s.Metadata[0])
	if number < 1 || number > len(k.Materials) {
		return nil, false
	}
	aead := cipherOf(k.Materials[number-1])
	if len(s.IV) != aead.NonceSize() {
		return nil, false
	}
	plaintext, err := aead.Open(nil, s.IV, slices.Concat(s.Ciphertext, s.Tag), xks.EncodeAAD(aad, s.Metadata))
	return plaintext, err == nil
}

func cipherOf(material []byte) cipher.AEAD {
	block, err := aes.NewCipher(material)
	if err == nil {
		if aead, err := cipher.NewGCM(block); err == nil {
			return aead
		}
	}
	panic("xksproxy: invalid key length")
}
