package sessions

import (
	"encoding/base32"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// Errors returned by Find.
var (
	ErrUnknown = errors.New("unknown access key or session token")
	ErrExpired = errors.New("expired session token")
	// ErrRevoked wraps ErrUnknown for credentials that the cluster recognizes but no longer accepts.
	ErrRevoked = fmt.Errorf("revoked credentials: %w", ErrUnknown)
)

// Find returns the secret and caller for an access key. A session token, if given, must have been
// issued for that key.
func (st *Store) Find(accessKeyID, token string, now time.Time) (identity.Credential, error) {
	if token != "" {
		return st.findSession(accessKeyID, token, now)
	}
	known, ok := st.findLongTerm(accessKeyID)
	switch {
	case ok:
		return known, nil
	case st.Directory().Revoked(accessKeyID):
		return identity.Credential{}, ErrRevoked
	}
	return identity.Credential{}, ErrUnknown
}

// findLongTerm looks up an access key from the identity file, or a development key if enabled.
func (st *Store) findLongTerm(accessKeyID string) (identity.Credential, bool) {
	snap := st.current.Load()
	if known, ok := snap.keys[accessKeyID]; ok {
		return known, true
	}
	account, ok := sigv4.DevelopmentAccountOf(accessKeyID)
	if !ok || !snap.development {
		return identity.Credential{}, false
	}
	c := snap.lastRoot.Load()
	if c == nil || c.AccessKeyID != accessKeyID {
		c = snap.directory.RootCaller(st.config.Partition, strings.Clone(account))
		c.AccessKeyID = strings.Clone(accessKeyID) // avoid retaining the request's memory
		snap.lastRoot.Store(c)
	}
	return identity.Credential{Secret: sigv4.DevelopmentSecret, Caller: c}, true
}

// findSession decrypts and validates a session token. It returns ErrExpired only for authentic tokens.
// It returns ErrRevoked if the session depends on something, such as a role or an access key, that has
// been removed.
func (st *Store) findSession(accessKeyID, token string, now time.Time) (identity.Credential, error) {
	const maxSealOverhead = 64 // room for the nonce and the authentication tag
	if len(token) > base64.StdEncoding.EncodedLen(identity.MaxSessionBytes+maxSealOverhead) {
		return identity.Credential{}, ErrUnknown
	}
	sealed, err := base64.StdEncoding.Strict().DecodeString(token)
	if err != nil {
		return identity.Credential{}, ErrUnknown
	}
	plain, err := st.config.Seal.Open(sealed)
	if err != nil {
		return identity.Credential{}, ErrUnknown
	}
	defer clear(plain)
	s, err := identity.DecodeSession(plain)
	if err != nil || s.AccessKeyID != accessKeyID {
		return identity.Credential{}, ErrUnknown
	}
	if now.Unix() >= s.Expires {
		return identity.Credential{}, ErrExpired
	}
	caller, err := st.current.Load().directory.Caller(st.config.Partition, s, func(id string) *identity.Caller {
		known, _ := st.findLongTerm(id)
		return known.Caller
	})
	if err != nil {
		return identity.Credential{}, ErrRevoked
	}
	return identity.Credential{Secret: s.Secret, Caller: caller}, nil
}

// Issued holds the credentials of a new session.
type Issued struct {
	AccessKeyID string
	Secret      identity.Secret
	Token       string
	Expires     time.Time
	Caller      *identity.Caller // the identity that the session acts as
}

// ErrTooLarge is returned by Issue if the session's policies and tags do not fit in a token.
var ErrTooLarge = errors.New("the session does not fit into a token: its data exceeds the maximum session token size")

// Issue generates an access key for s, sets its validity period and encrypts it into a token.
func (st *Store) Issue(s identity.Session, now time.Time, valid time.Duration) (Issued, error) {
	var b [40]byte
	if _, err := io.ReadFull(st.config.Random, b[:]); err != nil {
		return Issued{}, fmt.Errorf("generate session credentials: %w", err)
	}
	defer clear(b[:])
	s.AccessKeyID = "ASIA" + base32.StdEncoding.EncodeToString(b[:10])
	s.Secret = identity.Secret(base64.StdEncoding.EncodeToString(b[10:]))
	s.IssuedAt, s.Expires = now.Unix(), now.Add(valid).Unix()
	plain := s.Encode()
	defer clear(plain)
	if len(plain) > identity.MaxSessionBytes {
		return Issued{}, ErrTooLarge
	}
	sealed, err := st.config.Seal.Seal(st.config.Random, plain)
	if err != nil {
		return Issued{}, err
	}
	token := base64.StdEncoding.EncodeToString(sealed)
	known, err := st.findSession(s.AccessKeyID, token, now)
	if err != nil {
		return Issued{}, fmt.Errorf("validate new session token: %w", err)
	}
	return Issued{s.AccessKeyID, s.Secret, token, time.Unix(s.Expires, 0).UTC(), known.Caller}, nil
}
