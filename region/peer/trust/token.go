package trust

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"slices"
	"strings"
	"time"
)

// Grant issues credentials for a node on a machine without the CA key. The PEM result holds the
// node's certificate and key, followed by a client certificate and key for external servers (see
// [Identity.ExternalClientCert]).
//
// The certificates are valid as long as the CA. A shorter lifetime would not help: every connection
// is checked against cluster.json, and a thief could renew the certificate just as the node would.
func (i *Identity) Grant(n Name, outside string) (text []byte, err error) {
	now := time.Now()
	own, err := i.certify(n, now, i.root.NotAfter)
	if err != nil {
		return nil, err
	}
	other, err := i.externalUntil(outside, now, i.root.NotAfter)
	if err != nil {
		return nil, err
	}
	for _, issued := range []*tls.Certificate{own, other} {
		key, err := x509.MarshalPKCS8PrivateKey(issued.PrivateKey)
		if err != nil {
			return nil, err
		}
		text = append(text, Bundle(issued.Certificate[0])...)
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: key})...)
	}
	return text, nil
}

// openGranted builds a node's Identity from the PEM output of Grant.
func openGranted(text, root []byte, self Name) (*Identity, error) {
	i, err := newIdentity(root, self)
	if err != nil {
		return nil, err
	}
	// The node's certificate and key come first. A second pair, for external servers, may follow.
	first, second := text, []byte(nil)
	if end := []byte("-----END " + keyBlock + "-----\n"); bytes.Contains(text, end) {
		at := bytes.Index(text, end) + len(end)
		first, second = text[:at], text[at:]
	}
	granted, err := tls.X509KeyPair(first, first)
	if err != nil {
		return nil, fmt.Errorf("invalid node certificate on this machine: %w", err)
	}
	options := x509.VerifyOptions{Roots: i.roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	if _, err := granted.Leaf.Verify(options); err != nil {
		return nil, fmt.Errorf("invalid node certificate on this machine: %w", err)
	}
	if got := nameOf(granted.Leaf); got != self {
		return nil, fmt.Errorf(
			"this directory holds credentials for %s of a cluster managed from another machine, not for %s", got, self,
		)
	}
	i.current = &granted
	if len(second) > 0 {
		outside, err := tls.X509KeyPair(second, second)
		if err != nil {
			return nil, fmt.Errorf("invalid client certificate for external servers: %w", err)
		}
		i.external = &outside
	}
	return i, nil
}

// Token is a join token, which authenticates a new machine and the cluster to each other. The join
// server's TLS key is derived from the secret, so a token can be created before the cluster exists,
// and no other cluster process can impersonate the server.
type Token struct {
	Addr   string // host:port of the join server
	Secret [16]byte
}

// tokenPrefix versions the join token encoding and keeps a token from looking like a flag.
const tokenPrefix = "m2"

// maxToken limits the length of an encoded join token.
const maxToken = 512

// NewToken generates a join token for the join server at addr.
func NewToken(addr string) Token {
	t := Token{Addr: addr}
	_, _ = rand.Read(t.Secret[:]) // crypto/rand.Read never fails
	return t
}

// key derives the join server's TLS private key from the token's secret.
func (t Token) key() ed25519.PrivateKey {
	seed := hmac.New(sha256.New, t.Secret[:])
	seed.Write([]byte("meridian: the key of who takes this token"))
	return ed25519.NewKeyFromSeed(seed.Sum(nil))
}

// Server returns the TLS configuration of the join server.
func (t Token) Server() (*tls.Config, error) {
	now, key := time.Now(), t.key()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		NotBefore:    now.Add(-skew),
		NotAfter:     now.AddDate(rootLifetime, 0, 0),
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	served, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create the join server's certificate: %w", err)
	}
	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{{Certificate: [][]byte{served}, PrivateKey: key}},
	}, nil
}

// String encodes the token. The result is secret for as long as the join server accepts it.
func (t Token) String() string {
	return tokenPrefix + base64.RawURLEncoding.EncodeToString(slices.Concat(t.Secret[:], []byte(t.Addr)))
}

// ParseToken decodes a join token encoded by [Token.String].
func ParseToken(text string) (t Token, err error) {
	text = strings.TrimSpace(text)
	inner, ok := strings.CutPrefix(text, tokenPrefix)
	b, err := base64.RawURLEncoding.DecodeString(inner)
	if !ok || len(text) > maxToken || err != nil || len(b) <= len(t.Secret) {
		return t, errors.New("the join token is invalid or truncated")
	}
	t.Addr = string(b[copy(t.Secret[:], b):])
	if _, _, err := net.SplitHostPort(t.Addr); err != nil {
		return t, errors.New("the join token is damaged: it has no valid address")
	}
	return t, nil
}

// Client returns a TLS configuration that pins the join server's public key.
func (t Token) Client() *tls.Config {
	want := t.key().Public().(ed25519.PublicKey)
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // VerifyConnection pins the public key instead
		VerifyConnection: func(s tls.ConnectionState) error {
			if !want.Equal(s.PeerCertificates[0].PublicKey) {
				return errors.New("the server at that address did not issue this token")
			}
			return nil
		},
	}
}

// Bearer returns the token's Authorization header value. Send it only over a [Token.Client]
// connection.
func (t Token) Bearer() string { return "Bearer " + base64.RawURLEncoding.EncodeToString(t.Secret[:]) }

// Matches reports, in constant time, whether an Authorization header value carries this token.
func (t Token) Matches(bearer string) bool {
	return subtle.ConstantTimeCompare([]byte(bearer), []byte(t.Bearer())) == 1
}
