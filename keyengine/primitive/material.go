package primitive

import (
	"bytes"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
)

// ErrDestroyed reports the use of a destroyed or zero Material.
var ErrDestroyed = errors.New("key material is destroyed")

// redacted replaces key material in all formatted output.
const redacted = "redacted"

// Material holds secret key bytes. Copies share the bytes, so Destroy affects every copy. The zero
// Material behaves as destroyed.
//
// The bytes are captured in a closure to hide them from fmt and reflection: fmt ignores the methods
// of unexported fields, so it would print a slice nested in another type. The closure also turns
// ==, which would not be constant-time, into a compile error.
type Material struct{ reveal func() *secret }

type secret struct {
	bytes []byte // zeroed after Destroy, once uses drops to 0

	mu        sync.Mutex
	uses      int // number of Use calls in progress
	destroyed bool
}

// acquire increments the use count. It returns false if the secret is destroyed.
func (s *secret) acquire() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.destroyed {
		s.uses++
	}
	return !s.destroyed
}

func (s *secret) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uses--
	s.zeroIfUnused()
}

func (s *secret) zeroIfUnused() {
	if s.destroyed && s.uses == 0 {
		clear(s.bytes)
	}
}

// NewMaterial returns a Material that holds a copy of b. The caller remains responsible for zeroing
// b.
func NewMaterial(b []byte) Material { return own(bytes.Clone(b)) }

// ReadMaterial returns n bytes read from rand.
func ReadMaterial(rand io.Reader, n int) (Material, error) {
	b := make([]byte, n)
	if _, err := io.ReadFull(rand, b); err != nil {
		return Material{}, fmt.Errorf("read randomness: %w", err)
	}
	return own(b), nil
}

// own returns a Material that takes ownership of b without copying it.
func own(b []byte) Material {
	s := &secret{bytes: b}
	return Material{reveal: func() *secret { return s }}
}

// Use calls f with the key bytes, which f must not retain or modify. A concurrent Destroy does not
// zero them until f returns, so nothing is ever encrypted under a zeroed key.
func (m Material) Use(f func(secret []byte) error) error {
	if m.reveal == nil {
		return ErrDestroyed
	}
	s := m.reveal()
	if !s.acquire() {
		return ErrDestroyed
	}
	defer s.release()
	return f(s.bytes)
}

// Bytes returns a copy of the key bytes, or nil if m is destroyed. The caller must zero the copy
// after use.
func (m Material) Bytes() []byte {
	var b []byte
	_ = m.Use(func(secret []byte) error { b = bytes.Clone(secret); return nil })
	return b
}

// Len returns the number of bytes, 0 if destroyed.
func (m Material) Len() int {
	n := 0
	_ = m.Use(func(secret []byte) error { n = len(secret); return nil })
	return n
}

// Destroy makes further uses of m fail and zeroes the key bytes once the uses in progress finish.
// It does not wait for them, because a private-key operation can be slow.
func (m Material) Destroy() {
	if m.reveal == nil {
		return
	}
	s := m.reveal()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.destroyed = true
	s.zeroIfUnused()
}

// Equal compares two keys in constant time. A destroyed Material is not equal to any Material.
func (m Material) Equal(other Material) bool {
	mine, theirs := m.Bytes(), other.Bytes()
	defer clear(mine)
	defer clear(theirs)
	return mine != nil && theirs != nil && subtle.ConstantTimeCompare(mine, theirs) == 1
}

// String implements fmt.Stringer.
func (m Material) String() string { return redacted }

// GoString implements fmt.GoStringer.
func (m Material) GoString() string { return redacted }

// Format implements fmt.Formatter, for every verb.
func (m Material) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// LogValue implements slog.LogValuer.
func (m Material) LogValue() slog.Value { return slog.StringValue(redacted) }

// MarshalText implements encoding.TextMarshaler, which encoding/json and encoding/xml use too.
func (m Material) MarshalText() ([]byte, error) { return []byte(redacted), nil }

// MarshalJSON implements json.Marshaler.
func (m Material) MarshalJSON() ([]byte, error) { return []byte(`"` + redacted + `"`), nil }

var errEncode = errors.New("key material cannot be serialized")

// MarshalBinary always fails, so that a redacted placeholder is never stored or sent in place of a
// key.
func (m Material) MarshalBinary() ([]byte, error) { return nil, errEncode }

// MarshalCBOR always fails: key material must not be serialized implicitly.
func (m Material) MarshalCBOR() ([]byte, error) { return nil, errEncode }

// GobEncode always fails: key material must not be serialized implicitly.
func (m Material) GobEncode() ([]byte, error) { return nil, errEncode }
