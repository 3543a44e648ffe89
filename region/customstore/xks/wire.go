package xks

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"slices"
)

// Service is the SigV4 service name for XKS requests.
const Service = "kms-xks-proxy"

// Size limits of the XKS protocol, in bytes.
const (
	TagBytes         = 16
	MaxMetadataBytes = 20 // limit on ciphertextMetadata
	// MaxBody exceeds the largest valid message: a maximum-size plaintext and AAD in base64, plus
	// four ARNs.
	MaxBody = 64 << 10
)

// Values of the enumerated fields in XKS messages.
const (
	AES256       = "AES_256" // keySpec
	AESGCM       = "AES_GCM" // encryptionAlgorithm
	SHA256       = "SHA_256" // ciphertextDataIntegrityValueAlgorithm
	UsageEncrypt = "ENCRYPT" // keyUsage
	UsageDecrypt = "DECRYPT"
	Enabled      = "ENABLED" // keyStatus
	Disabled     = "DISABLED"
	Active       = "ACTIVE" // healthStatus
	Degraded     = "DEGRADED"
	Unavailable  = "UNAVAILABLE"
)

// Bytes is binary data, encoded as base64 in JSON.
type Bytes []byte

// MarshalText implements encoding.TextMarshaler.
func (b Bytes) MarshalText() ([]byte, error) { return base64.StdEncoding.AppendEncode(nil, b), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (b *Bytes) UnmarshalText(text []byte) (err error) {
	*b, err = base64.StdEncoding.Strict().AppendDecode(nil, text)
	return err
}

// Metadata is the requestMetadata field, which describes the KMS request behind an XKS request.
type Metadata struct {
	Principal string `json:"awsPrincipalArn,omitempty"` // omitted in health checks
	Key       string `json:"kmsKeyArn,omitempty"`       // omitted in health checks and during CreateKey
	Operation string `json:"kmsOperation"`
	Request   string `json:"kmsRequestId"`
	Service   string `json:"kmsViaService,omitempty"`
}

// MetadataRequest is the body of a GetHealthStatus or GetKeyMetadata request.
type MetadataRequest struct {
	Metadata Metadata `json:"requestMetadata"`
}

// HealthResponse is the body of a GetHealthStatus response.
type HealthResponse struct {
	ProxyFleetSize int          `json:"xksProxyFleetSize"`
	ProxyVendor    string       `json:"xksProxyVendor"`
	ProxyModel     string       `json:"xksProxyModel"`
	ManagerVendor  string       `json:"ekmVendor"`
	Managers       []KeyManager `json:"ekmFleetDetails"` // 1 to 10 entries
}

// KeyManager is one of the key managers behind a proxy.
type KeyManager struct {
	ID     string `json:"id"`
	Model  string `json:"model"`
	Health string `json:"healthStatus"`
}

// KeyResponse is the body of a GetKeyMetadata response.
type KeyResponse struct {
	Spec   string   `json:"keySpec"`
	Usage  []string `json:"keyUsage"`
	Status string   `json:"keyStatus"`
}

// EncryptRequest is the body of an XKS Encrypt request.
type EncryptRequest struct {
	Metadata  Metadata `json:"requestMetadata"`
	Plaintext Bytes    `json:"plaintext"`
	Algorithm string   `json:"encryptionAlgorithm"`
	AAD       Bytes    `json:"additionalAuthenticatedData,omitempty"`
	// Empty if no integrity value is requested.
	Integrity string `json:"ciphertextDataIntegrityValueAlgorithm,omitempty"`
}

// Sealed is an AES-GCM ciphertext with the metadata, IV and tag needed to decrypt it.
type Sealed struct {
	Ciphertext Bytes `json:"ciphertext"`
	Metadata   Bytes `json:"ciphertextMetadata,omitempty"`
	IV         Bytes `json:"initializationVector"`
	Tag        Bytes `json:"authenticationTag"`
}

// EncryptResponse is the body of an XKS Encrypt response.
type EncryptResponse struct {
	Sealed
	Integrity Bytes `json:"ciphertextDataIntegrityValue,omitempty"`
}

// DecryptRequest is the body of an XKS Decrypt request.
type DecryptRequest struct {
	RequestMetadata Metadata `json:"requestMetadata"`
	Sealed
	Algorithm string `json:"encryptionAlgorithm"`
	AAD       Bytes  `json:"additionalAuthenticatedData,omitempty"`
}

// DecryptResponse is the body of an XKS Decrypt response.
type DecryptResponse struct {
	Plaintext Bytes `json:"plaintext"`
}

// Digest computes the ciphertextDataIntegrityValue, which detects corruption between the proxy and
// KMS. The inputs are concatenated without length prefixes.
func (s *Sealed) Digest(aad []byte) []byte {
	sum := sha256.Sum256(slices.Concat(aad, s.Metadata, s.IV, s.Ciphertext, s.Tag))
	return sum[:]
}

// EncodeAAD returns the AAD that the key manager passes to AES-GCM: aad and metadata, each
// length-prefixed to keep the encoding unambiguous.
func EncodeAAD(aad, metadata []byte) []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, 3+len(aad)+len(metadata)), uint16(len(aad)))
	b = append(b, aad...)
	b = append(b, byte(len(metadata)))
	return append(b, metadata...)
}
