// Package trust implements mutual TLS between the processes of a cluster.
//
// Each cluster has its own certificate authority (CA). A process's certificate states its role and
// node ([Name]). Every internal connection uses TLS 1.3 with certificates on both sides. The client
// verifies that it reached one specific node, and the server authorizes the client by its Name.
//
//	root, err := trust.Create(dir.AuthorityKey())     // once; store root in cluster.json
//	self, err := trust.Open(dir.AuthorityKey(), root, trust.Name{Role: trust.Gateway})
//	dial = self.Dialer(dial, file.IDAt)               // client side
//	gate := self.Gate(func(n trust.Name) error { … }) // server side
//	conn = tls.Server(conn, gate.Config())
//
// Certificates are valid for a day. An Identity renews its certificate on the first connection
// after half that time, without a background goroutine. A node on another machine has no CA key; it
// joins with a [Token] and receives a long-lived certificate (see [Identity.Grant]).
package trust

import (
	"cmp"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
)

const (
	lifetime     = 24 * time.Hour
	skew         = time.Hour // maximum tolerated clock skew between machines
	rootLifetime = 100       // in years; the CA is never rotated
	keyBlock     = "PRIVATE KEY"
)

// Role is the type of a cluster process, as stated in its certificate.
type Role string

// The roles that a certificate can state.
const (
	Node     Role = "node"
	Gateway  Role = "front"    // the gateway that routes client requests
	Operator Role = "operator" // a CLI command or test
)

// Name identifies the process that holds a certificate.
type Name struct {
	Role Role
	Node string // such as "us-east-1/2"; empty for other roles
	ID   string // Raft server ID, which `meridian replace` changes
}

// String formats the name for errors and logs.
func (n Name) String() string {
	if n.Role != Node {
		return string(n.Role)
	}
	return fmt.Sprintf("node %s (%s)", n.Node, n.ID)
}

// Create generates a CA, writes its private key to path with mode 0600, and returns its DER
// certificate.
func Create(path string) (root []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("create the cluster's certificate authority: %w", err)
	}
	now := time.Now()
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "meridian cluster"},
		NotBefore: now.Add(-lifetime), NotAfter: now.AddDate(rootLifetime, 0, 0),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	root, err = x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("create the cluster's certificate authority: %w", err)
	}
	text, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("create the cluster's certificate authority: %w", err)
	}
	return root, layout.WriteText(path, pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: text}), 0o600)
}

// Identity holds a process's TLS credentials. It is safe for concurrent use.
type Identity struct {
	// Lifetime is the validity period of certificates; 0 means one day. Set it before first use.
	Lifetime time.Duration

	name      Name
	root      *x509.Certificate
	roots     *x509.CertPool
	authority crypto.Signer

	mu       sync.Mutex
	current  *tls.Certificate
	renewed  time.Time        // when current was issued
	external *tls.Certificate // a joined node's client certificate for external servers, or nil
}

// ErrNoAuthority means that the data directory comes from the first release, and has not been started since.
var ErrNoAuthority = errors.New("the cluster was created by an earlier release and has no certificate authority: " +
	"run `meridian down`, then `meridian up` with this binary")

// Load returns the Identity of a process of the cluster in dir.
func Load(dir layout.Dir, c *layout.Cluster, self Name) (*Identity, error) {
	if len(c.Authority) == 0 {
		return nil, ErrNoAuthority
	}
	if text, err := os.ReadFile(dir.JoinedCert()); !errors.Is(err, fs.ErrNotExist) {
		if err != nil {
			return nil, err
		}
		return openGranted(text, c.Authority, self)
	}
	return Open(dir.AuthorityKey(), c.Authority, self)
}

// Open returns an Identity that issues its own certificates, given the path of the CA key and the
// CA's DER certificate.
func Open(path string, root []byte, self Name) (*Identity, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the key of the cluster's certificate authority: %w", err)
	}
	i, err := newIdentity(root, self)
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	if block == nil || block.Type != keyBlock {
		return nil, fmt.Errorf("%s is damaged: it holds no private key", path)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %w", path, err)
	}
	private, ok := key.(*ecdsa.PrivateKey)
	if !ok || !private.PublicKey.Equal(i.root.PublicKey) {
		return nil, fmt.Errorf("%s is not the key of this cluster's authority", path)
	}
	i.authority = private
	_, err = i.certificate()
	return i, err
}

// newIdentity returns an Identity that trusts the CA certificate root but has no certificate yet.
func newIdentity(root []byte, self Name) (i *Identity, err error) {
	i = &Identity{name: self, roots: x509.NewCertPool()}
	if i.root, err = x509.ParseCertificate(root); err != nil {
		return nil, fmt.Errorf("the certificate of the cluster's authority is damaged: %w", err)
	}
	i.roots.AddCert(i.root)
	return i, nil
}

// certificate returns the current certificate, renewing it after half its lifetime.
func (i *Identity) certificate() (*tls.Certificate, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.authority == nil {
		return i.current, nil
	}
	now := time.Now().Round(0) // drop the monotonic reading, which stops while the machine sleeps
	validFor := cmp.Or(i.Lifetime, lifetime)
	age := now.Sub(i.renewed) // negative if the clock was set back
	if i.current != nil && age < validFor/2 && age > -skew/2 {
		return i.current, nil
	}
	next, err := i.certify(i.name, now, now.Add(validFor))
	if err != nil {
		return nil, err
	}
	i.current, i.renewed = next, now
	return next, nil
}

// certify issues a certificate for a cluster process.
func (i *Identity) certify(n Name, now, until time.Time) (*tls.Certificate, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{OrganizationalUnit: []string{string(n.Role)}, CommonName: n.Node},
		NotAfter:    until,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if n.Role == Node {
		template.DNSNames = []string{n.ID} // clients verify the node ID as the TLS server name
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	issued, err := i.issue(template, now)
	if err != nil {
		return nil, fmt.Errorf("certificate of %s: %w", n, err)
	}
	return issued, nil
}

// ExternalClientCert issues a one-year client certificate for external servers, such as XKS proxies. It has no
// role, so cluster processes reject it. A joined node returns the certificate from its Grant, or nil
// if an earlier release granted none.
func (i *Identity) ExternalClientCert(name string) (*tls.Certificate, error) {
	if i.authority == nil {
		return i.external, nil
	}
	now := time.Now()
	return i.externalUntil(name, now, now.AddDate(1, 0, 0))
}

func (i *Identity) externalUntil(name string, now, until time.Time) (*tls.Certificate, error) {
	return i.issue(&x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		NotAfter:    until,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, now)
}

// issue generates a key pair and signs a certificate for it with the CA key.
func (i *Identity) issue(template *x509.Certificate, now time.Time) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	template.NotBefore, template.KeyUsage = now.Add(-skew), x509.KeyUsageDigitalSignature
	der, err := x509.CreateCertificate(rand.Reader, template, i.root, key.Public(), i.authority)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}

// Dial opens a connection, as net.Dialer.DialContext does.
type Dial = func(ctx context.Context, network, addr string) (net.Conn, error)

// Dialer wraps dial with mutual TLS. The connection fails unless the server is the node that nodeID
// returns for the address.
func (i *Identity) Dialer(dial Dial, nodeID func(addr string) (id string)) Dial {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		secure := tls.Client(conn, i.client(nodeID(addr)))
		if err := secure.HandshakeContext(ctx); err != nil {
			conn.Close()
			return nil, fmt.Errorf("verify the node at %s: %w", addr, err)
		}
		return secure, nil
	}
}

// Client returns a function that builds the TLS configuration for an address, for callers that dial
// by themselves.
func (i *Identity) Client(nodeID func(addr string) (id string)) func(addr string) *tls.Config {
	return func(addr string) *tls.Config { return i.client(nodeID(addr)) }
}

// client returns a TLS configuration that accepts only the node with the given ID.
func (i *Identity) client(id string) *tls.Config {
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		ServerName:                  cmp.Or(id, "nobody.invalid"),
		RootCAs:                     i.roots,
		DynamicRecordSizingDisabled: true,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return i.certificate()
		},
	}
}

// Peer returns the authenticated name of the remote process. It returns the zero Name for a plain
// connection or before the handshake completes.
func Peer(conn net.Conn) Name {
	c, ok := conn.(*tls.Conn)
	if !ok {
		return Name{}
	}
	return nameIn(c.ConnectionState())
}

// nameIn extracts the Name from the peer's verified certificate.
func nameIn(s tls.ConnectionState) (n Name) {
	if len(s.PeerCertificates) == 0 {
		return n
	}
	return nameOf(s.PeerCertificates[0])
}

func nameOf(leaf *x509.Certificate) (n Name) {
	if len(leaf.Subject.OrganizationalUnit) == 1 {
		n.Role = Role(leaf.Subject.OrganizationalUnit[0])
	}
	n.Node = leaf.Subject.CommonName
	if len(leaf.DNSNames) == 1 {
		n.ID = leaf.DNSNames[0]
	}
	return n
}
