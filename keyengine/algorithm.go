package keyengine

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Values of the MessageType parameter of Sign and Verify.
const (
	messageRaw     = "RAW"
	messageDigest  = "DIGEST"
	messageMu      = "EXTERNAL_MU"
	messagePreHash = "PRE_HASH"
)

// KeyOrigin returns the key's origin in the form used in API responses.
func (u *UsableKey) KeyOrigin() *kmsapi.OriginType { return new(kmsapi.OriginType(u.Origin)) }

// Symmetric reports whether this is a symmetric encryption key, whose ciphertexts embed the key ID.
func (u *UsableKey) Symmetric() bool {
	spec, _ := keyspec.Lookup(u.Spec)
	return spec.Class == keyspec.Symmetric
}

// Algorithm looks up an algorithm by name. It fails if the key's spec and usage do not support it.
func (u *UsableKey) Algorithm(name string) (keyspec.Algorithm, error) {
	spec, _ := keyspec.Lookup(u.Spec)
	usage, _ := spec.Usage(u.Usage)
	a, ok := usage.Algorithm(name)
	if !ok {
		return a, apiError(kmsapi.InvalidKeyUsageException,
			"Algorithm %s is incompatible with key spec %s.", name, u.Spec)
	}
	return a, nil
}

// CheckPlaintext rejects a plaintext of size bytes if it is too long for the algorithm.
func (u *UsableKey) CheckPlaintext(a keyspec.Algorithm, size int) error {
	if size > a.MaxBytes {
		return validationError("Algorithm %s and key spec %s cannot encrypt data larger than %d bytes.",
			a.Name, u.Spec, a.MaxBytes)
	}
	return nil
}

// CheckMessage validates the type and length of a message to be signed or verified with the
// algorithm. It returns the message type, which defaults to RAW.
func (u *UsableKey) CheckMessage(a keyspec.Algorithm, requested *kmsapi.MessageType, size int) (string, error) {
	kind := string(val(requested))
	if kind == "" {
		kind = messageRaw
	}
	if a.PreHashBytes > 0 && strings.HasPrefix(u.ARN, "arn:aws-cn:") { // in China, Ed25519ph takes only DIGEST
		a.MaxBytes, a.PreHashBytes = 0, 0
	}
	limit := messageSize(a, kind)
	switch {
	case limit == 0:
		return "", u.messageTypeError(a, kind)
	case kind == messageRaw && size > limit:
		return "", validationError("Message of %d bytes is longer than %d.", size, limit)
	case (kind == messageDigest || kind == messagePreHash) && size != limit:
		return "", validationError("Digest is invalid length for algorithm %s.", a.Name)
	case kind == messageMu && size != limit:
		return "", validationError("External Mu is invalid length for algorithm %s.", a.Name)
	}
	return kind, nil
}

// messageSize returns the required length in bytes of a digest or of an ML-DSA EXTERNAL_MU value,
// or the maximum length of a raw message. It returns 0 if the algorithm does not accept the message
// type.
func messageSize(a keyspec.Algorithm, kind string) int {
	switch kind {
	case messageRaw:
		return a.MaxBytes
	case messageDigest:
		return a.DigestBytes
	case messagePreHash:
		return a.PreHashBytes
	case messageMu:
		return a.MuBytes
	}
	return 0
}

// messageTypeError returns the error for an unsupported message type. The error names the key spec
// if none of the spec's algorithms accepts the type, and the algorithm otherwise.
func (u *UsableKey) messageTypeError(a keyspec.Algorithm, kind string) error {
	spec, _ := keyspec.Lookup(u.Spec)
	usage, _ := spec.Usage(u.Usage)
	acceptsType := func(other keyspec.Algorithm) bool { return messageSize(other, kind) > 0 }
	if slices.ContainsFunc(usage.Algorithms, acceptsType) {
		return validationError("Message type %s is incompatible with algorithm %s.", kind, a.Name)
	}
	return validationError("Message type %s is incompatible with key spec %s.", kind, u.Spec)
}

// DescribePublicKey builds the GetPublicKey response. PublicKey is filled in only for imported
// keys; for other keys, the caller derives it from the returned key's material.
func (v *View) DescribePublicKey(
	f Facts, in *kmsapi.GetPublicKeyRequest,
) (*kmsapi.GetPublicKeyResponse, *UsableKey, error) {
	t, err := v.resolve(f, "GetPublicKey", val(in.KeyId), byKeyOrAlias)
	if err != nil {
		return nil, nil, err
	}
	u, err := t.use(f, "GetPublicKey")
	if err != nil {
		return nil, nil, err
	}
	if err := t.checkPublic(); err != nil {
		return nil, nil, err
	}
	m := sharedMetadata(v.place, v.place.Region, t.ref, &t.local.Record)
	return &kmsapi.GetPublicKeyResponse{
		KeyId:                   m.Arn,
		KeyOrigin:               m.Origin,
		KeySpec:                 m.KeySpec,
		CustomerMasterKeySpec:   m.CustomerMasterKeySpec,
		KeyUsage:                m.KeyUsage,
		EncryptionAlgorithms:    m.EncryptionAlgorithms,
		SigningAlgorithms:       m.SigningAlgorithms,
		KeyAgreementAlgorithms:  m.KeyAgreementAlgorithms,
		EncapsulationAlgorithms: m.EncapsulationAlgorithms,
		PublicKey:               t.local.ImportOf(u.Current).Public,
	}, u, nil
}
