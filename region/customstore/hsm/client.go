package hsm

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/layout"
)

// Client is a keymanager.Manager backed by a simulated CloudHSM cluster. Create one with [Open].
type Client struct {
	dir     string
	store   keymanager.Settings
	cluster *layout.Followed[*Cluster]

	mu     sync.Mutex
	token  token // nil until logged in
	closed bool
}

var _ keymanager.Manager = (*Client)(nil)

// token is a key storage backend. Its methods return *keymanager.Error.
type token interface {
	newKey(id string) error
	check(id string) error
	seal(id string, iv, plaintext, aad []byte) ([]byte, error) // the result ends with the 16-byte GCM tag
	open(id string, iv, sealed, aad []byte) ([]byte, error)
	deleteKey(id string) error
	random(n int) ([]byte, error)
	close() error
}

const ivBytes = 12

// Open returns a client for a custom key store. The client logs in on first use.
func Open(dir string, store keymanager.Settings) *Client {
	read := func() (*Cluster, error) { return read(dir, store.Cluster) }
	return &Client{dir: dir, store: store, cluster: layout.Follow(clusterFile(dir, store.Cluster), read)}
}

// state returns the current state of the store's CloudHSM cluster.
func (c *Client) state() (*Cluster, error) {
	if !clusterID.MatchString(c.store.Cluster) {
		return nil, keymanager.Errorf(keymanager.ClusterNotFound,
			"%.100q is not a valid CloudHSM cluster ID", c.store.Cluster)
	}
	cluster, err := c.cluster.Load()
	if err != nil || cluster.Region != c.store.Region {
		return nil, keymanager.Errorf(keymanager.ClusterNotFound,
			"CloudHSM cluster %s not found in %s: %v", c.store.Cluster, c.store.Region, err)
	}
	return cluster, nil
}

// requireZones returns an error unless HSMs are active in at least that many Availability Zones.
func (c *Client) requireZones(zones int) (*Cluster, error) {
	cluster, err := c.state()
	if err != nil {
		return nil, err
	}
	if hsms, in := cluster.Active(); in < zones {
		return nil, keymanager.Errorf(keymanager.TooFewHSMs,
			"%s has %d active HSMs in %d zones, but the operation requires %d zones", cluster.ID, hsms, in, zones)
	}
	return cluster, nil
}

// Check tests the health of the custom key store. It implements keymanager.Manager.
func (c *Client) Check(_ context.Context, use keymanager.Use) error {
	switch use.Operation {
	case keymanager.CreateStore, keymanager.UpdateStore:
		cluster, err := c.requireZones(2)
		if err != nil {
			return err
		}
		if strings.TrimSpace(c.store.TrustAnchor) != strings.TrimSpace(cluster.TrustAnchor) {
			return keymanager.Errorf(keymanager.WrongTrustAnchor,
				"the certificate is not the customerCA.crt of %s", cluster.ID)
		}
		return nil
	case keymanager.ConnectStore:
		if err := c.logOut(); err != nil {
			return err
		}
		_, err := c.session()
		return err
	}
	_, err := c.requireZones(1)
	return err
}

// session returns the cluster's token, which is its key storage in PKCS#11 terms. It fails if no HSM is
// active. The first call logs in as kmsuser to obtain the token's PIN, and later calls reuse the open
// token.
func (c *Client) session() (token, error) {
	if _, err := c.requireZones(1); err != nil { // an active HSM in at least one Availability Zone
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, keymanager.Errorf(keymanager.ClusterFailed, "the custom key store is disconnected")
	}
	if c.token != nil {
		return c.token, nil
	}
	// Logging in changes the cluster's file: it counts failures and may rotate the password.
	var pin, kind, lineage string
	err := Change(c.dir, c.store.Cluster, func(cluster *Cluster) (err error) {
		kind, lineage = cluster.Token, cluster.Lineage // the storage backend, and which set of keys in it
		pin, err = cluster.logIn(c.store.StoreID, c.store.Password)
		return err
	})
	if err != nil {
		return nil, failed(err)
	}
	// Every build can store keys in files. A build tag can add another backend, which is then the default.
	supported := kind == fileToken || kind == defaultToken
	if !supported {
		return nil, keymanager.Errorf(keymanager.ClusterFailed,
			"%s stores its keys in a %s token, which this binary does not support: rebuild with -tags %s",
			c.store.Cluster, kind, kind)
	}
	t, err := openToken(kind, c.dir, pin, lineage)
	if err != nil {
		return nil, failed(err)
	}
	c.token = t
	return t, nil
}

// failed converts err to a keymanager.Error, of kind ClusterFailed by default.
func failed(err error) error {
	var known *keymanager.Error
	if errors.As(err, &known) {
		return known
	}
	return keymanager.Errorf(keymanager.ClusterFailed, "%v", err)
}

func (c *Client) logOut() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.token == nil {
		return nil
	}
	t := c.token
	c.token = nil
	return t.close()
}

// Close implements keymanager.Manager.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	return c.logOut()
}

// Key checks that the key exists in the custom key store. It implements keymanager.Manager.
func (c *Client) Key(_ context.Context, use keymanager.Use) error {
	t, err := c.session()
	if err != nil {
		return err
	}
	return t.check(use.Key)
}

// NewKey implements keymanager.Manager. It requires active HSMs in two zones, so that the key
// survives the loss of one.
func (c *Client) NewKey(context.Context) (string, error) {
	if _, err := c.requireZones(2); err != nil {
		return "", err
	}
	t, err := c.session()
	if err != nil {
		return "", err
	}
	id := strings.ToLower(rand.Text())
	return id, t.newKey(id)
}

// DeleteKey implements keymanager.Manager.
func (c *Client) DeleteKey(_ context.Context, id string) error {
	t, err := c.session()
	if err != nil {
		return err
	}
	return t.deleteKey(id)
}

// Encrypt implements keymanager.Manager. It returns the IV, ciphertext and GCM tag, concatenated.
func (c *Client) Encrypt(_ context.Context, use keymanager.Use, plaintext, aad []byte) ([]byte, error) {
	t, err := c.session()
	if err != nil {
		return nil, err
	}
	iv := make([]byte, ivBytes, ivBytes+len(plaintext)+16)
	rand.Read(iv)
	sealed, err := t.seal(use.Key, iv, plaintext, aad)
	if err != nil {
		return nil, err
	}
	return append(iv, sealed...), nil
}

// Decrypt implements keymanager.Manager.
func (c *Client) Decrypt(_ context.Context, use keymanager.Use, sealed, aad []byte) ([]byte, error) {
	t, err := c.session()
	if err != nil {
		return nil, err
	}
	if len(sealed) < ivBytes+16 {
		return nil, keymanager.Errorf(keymanager.InvalidCiphertext, "ciphertext of %d bytes is too short", len(sealed))
	}
	return t.open(use.Key, sealed[:ivBytes], slices.Clone(sealed[ivBytes:]), aad)
}

// Random returns n random bytes from the HSMs. It implements keymanager.Manager.
func (c *Client) Random(_ context.Context, n int) ([]byte, error) {
	t, err := c.session()
	if err != nil {
		return nil, err
	}
	return t.random(n)
}
