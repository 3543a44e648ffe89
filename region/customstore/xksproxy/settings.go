package xksproxy

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/layout"
)

// Settings is a proxy's configuration and keys, stored in settings.json.
type Settings struct {
	Format      int          `json:"format"`      // layout.Format
	Path        string       `json:"path"`        // URI prefix of /health and /keys; must end in /kms/xks/v1
	Credentials []Credential `json:"credentials"` // all are accepted, which allows rotation without downtime
	// ClientAuthority is the path of a PEM CA certificate. If set, clients must present a
	// certificate from that CA with the common name ClientName.
	ClientAuthority string `json:"clientAuthority,omitempty"`
	ClientName      string `json:"clientName,omitempty"`
	DelayMillis     int    `json:"delayMillis,omitempty"` // delay before each response
	Fault           Fault  `json:"fault,omitempty"`       // injected failure, if any
	Keys            []*Key `json:"keys"`
}

// Credential is an access key, as in XksProxyAuthenticationCredential.
type Credential struct {
	AccessKeyID string `json:"AccessKeyId"`
	Secret      string `json:"RawSecretAccessKey"`
}

// Key is an external key.
type Key struct {
	ID string `json:"id"`
	// Materials holds the 32-byte key versions. The last one encrypts, and any can decrypt.
	Materials [][]byte `json:"materials"`
	Usage     []string `json:"usage"` // ENCRYPT, DECRYPT
	Disabled  bool     `json:"disabled,omitempty"`
}

// NewKey generates a key that allows encryption and decryption.
func NewKey(id string) *Key {
	k := &Key{ID: id, Usage: []string{xks.UsageEncrypt, xks.UsageDecrypt}}
	k.Rotate()
	return k
}

// Rotate adds a new version of key material.
func (k *Key) Rotate() { k.Materials = append(k.Materials, random(keyBytes)) }

const keyBytes = 32

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

// Key returns the key with the given ID, or nil.
func (s *Settings) Key(id string) *Key {
	if i := slices.IndexFunc(s.Keys, func(k *Key) bool { return k.ID == id }); i >= 0 {
		return s.Keys[i]
	}
	return nil
}

// newSettings returns default settings with a random credential and three keys.
func newSettings() *Settings {
	return &Settings{
		Format:      layout.Format,
		Path:        "/kms/xks/v1",
		Credentials: []Credential{{AccessKeyID: rand.Text(), Secret: base64.StdEncoding.EncodeToString(random(32))}},
		Keys:        []*Key{NewKey("key-1"), NewKey("key-2"), NewKey("key-3")},
	}
}

// check validates the settings, which may have been edited by hand.
func (s *Settings) check() error {
	if !strings.HasPrefix(s.Path, "/") || !strings.HasSuffix(s.Path, "/kms/xks/v1") {
		return fmt.Errorf("path is %q, want one that ends in /kms/xks/v1", s.Path)
	}
	if s.DelayMillis < 0 {
		return errors.New("delayMillis is negative")
	}
	seen := map[string]bool{}
	for i, k := range s.Keys {
		if k == nil || k.ID == "" || seen[k.ID] {
			return fmt.Errorf("key %d has a missing or duplicate ID", i+1)
		}
		seen[k.ID] = true
		wrongSize := func(m []byte) bool { return len(m) != keyBytes }
		if len(k.Materials) < 1 || len(k.Materials) > 255 || slices.ContainsFunc(k.Materials, wrongSize) {
			return fmt.Errorf("key %s does not have 1 to 255 materials of %d bytes each", k.ID, keyBytes)
		}
	}
	return s.Fault.Check()
}

func settingsFile(dir string) string { return filepath.Join(dir, "settings.json") }

// Read loads the proxy settings in dir. If they are missing, the error wraps fs.ErrNotExist.
func Read(dir string) (*Settings, error) {
	s := new(Settings)
	if err := layout.ReadFile(settingsFile(dir), s); err != nil {
		return nil, err
	}
	if err := s.check(); err != nil {
		return nil, fmt.Errorf("%s: %w", settingsFile(dir), err)
	}
	return s, nil
}

// Change updates the settings in dir under a file lock. A running proxy uses them from its next
// request.
func Change(dir string, change func(*Settings) error) error {
	unlock, err := layout.Dir(dir).Lock()
	if err != nil {
		return err
	}
	defer unlock()
	s, err := Read(dir)
	if err != nil {
		return err
	}
	if err := change(s); err != nil {
		return err
	}
	if err := s.check(); err != nil {
		return err
	}
	return layout.WriteFile(settingsFile(dir), s, 0o600)
}

// storeInput returns the CreateCustomKeyStore input for this proxy.
func (s *Settings) storeInput(host string) map[string]any {
	input := map[string]any{
		"CustomKeyStoreName":   host,
		"CustomKeyStoreType":   "EXTERNAL_KEY_STORE",
		"XksProxyConnectivity": "PUBLIC_ENDPOINT",
		"XksProxyUriEndpoint":  "https://" + host,
		"XksProxyUriPath":      s.Path,
	}
	if len(s.Credentials) > 0 {
		input["XksProxyAuthenticationCredential"] = s.Credentials[len(s.Credentials)-1]
	}
	return input
}
