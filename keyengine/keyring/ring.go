// Package keyring implements a Region's key hierarchy, with envelope encryption and
// crypto-shredding of key material.
//
//	root key      one per node, in the file root.key
//	ring          one per Region, in the file keystore, encrypted under the root key
//	KEK           one key-encryption key per key material; each can be destroyed individually
//	key material  only ever stored wrapped under its KEK
//
// The KEKs are the leaves of a key derivation tree, and a leaf is identified by its uint64 index.
//
//	ring, err := keyring.New(clusterID, "us-east-1", rand.Reader)
//	store := keyring.Store{Root: rootPath, Keystore: keystorePath}
//	err = store.Create(ring, rand.Reader)
//	…
//	ring, err = store.Open()
//	ring.Destroy(leaf, leaf)
//	err = store.Save(ring, rand.Reader)
//
// Nodes of a Region that have applied the same log have the same ring, because the replicated state
// determines which leaves are in use.
//
// The ring also signs the Region's messages, authenticates to other Regions' NATS brokers, encrypts
// tokens, and decrypts key material that peers send with HPKE. The HPKE key pairs (sealing keys)
// come from a one-way ratchet whose positions are called steps. Keys more than two steps old are
// erased, for forward secrecy.
//
// A keystore is rejected if it was modified, belongs to another root key or has a newer format.
// Wrapped material is bound to its key, Region and leaf. No type in this package prints secrets.
// Anyone who has both the keystore and an unencrypted root.key can recover the ring; see [Lock].
//
// A Ring is safe for concurrent use; a Sealer or Opener is not. The package starts no goroutines.
package keyring

import (
	"crypto/cipher"
	"crypto/ed25519"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nkeys"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// keyBytes is the length of every symmetric key and seed in this package.
const keyBytes = 32

// Ring holds a Region's secret keys.
type Ring struct {
	clusterID string
	region    string

	signing primitive.Material // seed of the Ed25519 signing key
	nkey    primitive.Material // seed of the NATS user nkey
	token   primitive.Material // token encryption keys are derived from this key
	public  Public

	// sign and signNonce capture the private keys in closures, so that fmt cannot print them.
	sign      func(message []byte) []byte
	signNonce func(nonce []byte) ([]byte, error)

	mu    sync.Mutex
	chain chain // ratchet of HPKE sealing keys; guarded by mu

	changes atomic.Uint64

	treeMu sync.RWMutex
	master primitive.Material // derives the KEKs below FirstLeaf; empty once they have moved to tree
	tree   *tree              // derivation tree of key-encryption keys

	transit func() (cipher.AEAD, error) // returns the in-memory cipher for the Transit leaf
}

// Public holds the public keys that a Region shares with its peers.
type Public struct {
	Signing []byte // Ed25519 public key
	NKey    string // NATS public user nkey
}

// New generates a Region's key ring, using rand as the only source of randomness.
func New(clusterID, region string, rand io.Reader) (*Ring, error) {
	var seeds [5]primitive.Material
	for i := range seeds {
		m, err := primitive.ReadMaterial(rand, keyBytes)
		if err != nil {
			return nil, fmt.Errorf("create key ring for %s: %w", region, err)
		}
		seeds[i] = m
	}
	return assemble(&Ring{
		clusterID: clusterID, region: region,
		signing: seeds[0], nkey: seeds[1], master: seeds[2], token: seeds[3],
		chain: chain{seed: seeds[4]},
	})
}

// assemble completes a Ring, the Region's secret keys, whose cluster ID, Region and seeds are set. It validates
// the first two, and derives the Ed25519 signing key and the NATS credential (nkey) from their seeds. Their
// private keys are captured in closures, so that fmt cannot print them. It then sets up the keys that encrypt
// the key material of KMS keys.
func assemble(r *Ring) (*Ring, error) {
	if err := checkNames(r.clusterID, r.region); err != nil {
		return nil, err
	}
	err := r.signing.Use(func(seed []byte) error {
		key := ed25519.NewKeyFromSeed(seed)
		r.sign = func(message []byte) []byte { return ed25519.Sign(key, message) }
		r.public.Signing = []byte(key.Public().(ed25519.PublicKey))
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("signing key: %w", err)
	}
	err = r.nkey.Use(func(seed []byte) error {
		pair, err := nkeys.FromRawSeed(nkeys.PrefixByteUser, seed)
		if err != nil {
			return err
		}
		r.signNonce = pair.Sign
		r.public.NKey, err = pair.PublicKey()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("nkey: %w", err)
	}
	// Stored key material is encrypted under key-encryption keys, which derive from a tree. If no tree was loaded
	// from a keystore, derive the initial one from the master key.
	if r.tree == nil {
		r.tree, err = treeFromMaster(r.master)
	}
	// Key material that is not stored yet has no key-encryption key. In memory, it is encrypted with the transit
	// cipher, whose random key is generated at first use.
	r.transit = sync.OnceValues(newTransit)
	return r, err
}

// ClusterID returns the ID of the cluster that the ring belongs to.
func (r *Ring) ClusterID() string { return r.clusterID }

// Region returns the Region that the ring belongs to.
func (r *Ring) Region() string { return r.region }

// Public returns the ring's public keys.
func (r *Ring) Public() Public {
	return Public{Signing: append([]byte(nil), r.public.Signing...), NKey: r.public.NKey}
}

// String identifies the ring by Region without revealing any keys.
func (r *Ring) String() string { return "keyring(" + r.region + ")" }

// Format implements fmt.Formatter so that no verb can print the ring's keys.
func (r *Ring) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, r.String()) }

// LogValue implements slog.LogValuer.
func (r *Ring) LogValue() slog.Value { return slog.StringValue(r.String()) }
