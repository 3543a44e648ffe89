package keyring

import (
	"bytes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/canonical"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// ErrKeystore means that a keystore is malformed, was modified, or is encrypted under a different
// root key.
var ErrKeystore = errors.New("keystore is damaged or encrypted under a different root key")

// A keystore file consists of magic, version, salt and AES-GCM ciphertext, with the header as
// associated data. The file key is derived from the root key and the salt, so every write uses a
// new key.
const (
	keystoreMagic   = "MERIDIANKEYS"
	keystoreVersion = 2 // version 1 is still written for rings that have a master key
	saltBytes       = 32
	headerBytes     = len(keystoreMagic) + 2 + saltBytes
)

// contents is the plaintext of a keystore.
type contents struct {
	ClusterID string `cbor:"1,keyasint"`
	Region    string `cbor:"2,keyasint"`
	Signing   []byte `cbor:"3,keyasint"`
	NKey      []byte `cbor:"4,keyasint"`
	Master    []byte `cbor:"5,keyasint,omitempty"`
	Token     []byte `cbor:"6,keyasint"`
	Step      uint64 `cbor:"7,keyasint"` // current step of the sealing key ratchet
	Oldest    uint64 `cbor:"8,keyasint"` // ratchet step that Seed belongs to
	Seed      []byte `cbor:"9,keyasint"`
	Tree      []byte `cbor:"10,keyasint,omitempty"` // encoded key tree; mutually exclusive with Master
}

// secrets returns the fields that must each hold a 32-byte key.
func (c *contents) secrets() [][]byte {
	list := [][]byte{c.Signing, c.NKey, c.Token, c.Seed}
	if len(c.Tree) == 0 {
		list = append(list, c.Master)
	}
	return list
}

func (c *contents) clear() {
	for _, secret := range append(c.secrets(), c.Master, c.Tree) {
		clear(secret)
	}
}

// Encode serializes the ring as a keystore encrypted under root.
func (r *Ring) Encode(root *Root, rand io.Reader) ([]byte, error) {
	c := r.contents()
	defer c.clear()
	version := uint16(keystoreVersion)
	if len(c.Master) > 0 {
		version = 1
	}
	header := binary.BigEndian.AppendUint16([]byte(keystoreMagic), version)
	salt := make([]byte, saltBytes)
	if _, err := io.ReadFull(rand, salt); err != nil {
		return nil, fmt.Errorf("read randomness: %w", err)
	}
	header = append(header, salt...)
	aead, nonce, err := root.fileCipher(salt)
	if err != nil {
		return nil, err
	}
	plaintext := canonical.Marshal(c)
	defer clear(plaintext)
	return aead.Seal(bytes.Clone(header), nonce, plaintext, header), nil
}

// Decode decrypts and parses a keystore.
func Decode(b []byte, root *Root) (*Ring, error) {
	plaintext, err := openKeystore(b, root)
	if err != nil {
		return nil, err
	}
	defer clear(plaintext)
	return decodeContents(plaintext)
}

// openKeystore decrypts a keystore. The caller must zero the returned plaintext.
func openKeystore(b []byte, root *Root) ([]byte, error) {
	if !bytes.HasPrefix(b, []byte(keystoreMagic)) || len(b) < headerBytes {
		return nil, ErrKeystore
	}
	if v := binary.BigEndian.Uint16(b[len(keystoreMagic):]); v > keystoreVersion {
		return nil, format.Check("the keystore", v, keystoreVersion)
	}
	header := b[:headerBytes]
	aead, nonce, err := root.fileCipher(header[headerBytes-saltBytes:])
	if err != nil {
		return nil, err
	}
	plaintext, err := aead.Open(nil, nonce, b[headerBytes:], header)
	if err != nil {
		return nil, ErrKeystore
	}
	return plaintext, nil
}

// fileCipher derives the cipher and nonce for one keystore file from the root key and the file's
// salt.
func (root *Root) fileCipher(salt []byte) (aead cipher.AEAD, nonce []byte, err error) {
	const nonceBytes = 12
	err = root.Use(func(secret []byte) error {
		out, err := hkdf.Key(sha256.New, secret, salt, "meridian/keystore/1", keyBytes+nonceBytes)
		if err != nil {
			return err
		}
		defer clear(out[:keyBytes])
		nonce = out[keyBytes:]
		aead, err = gcm(out[:keyBytes])
		return err
	})
	if err != nil {
		return nil, nil, fmt.Errorf("root key: %w", err)
	}
	return aead, nonce, nil
}

func (r *Ring) contents() *contents {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.treeMu.RLock()
	defer r.treeMu.RUnlock()
	c := &contents{
		ClusterID: r.clusterID, Region: r.region,
		Signing: r.signing.Bytes(), NKey: r.nkey.Bytes(), Master: r.master.Bytes(), Token: r.token.Bytes(),
		Step: r.chain.current, Oldest: r.chain.oldest, Seed: r.chain.seed.Bytes(),
	}
	if len(c.Master) == 0 {
		c.Tree = r.tree.seeds(nil, allLeaves, 0)
	}
	return c
}

func decodeContents(b []byte) (*Ring, error) {
	var c contents
	defer c.clear()
	if err := canonical.Unmarshal(b, &c); err != nil {
		return nil, ErrKeystore // the decoder's error could quote secret keys
	}
	return c.ring()
}

// ring validates a decrypted keystore and builds a Ring, the Region's secret keys, from it. The
// key-encryption keys come from either a key tree or, in the legacy format, a master key, never both.
func (c *contents) ring() (*Ring, error) {
	for _, secret := range c.secrets() {
		if len(secret) != keyBytes {
			return nil, ErrKeystore
		}
	}
	// The HPKE keys, which decrypt key material from other Regions, come from a ratchet: each step's seed
	// derives the next. It is at Step, and Seed must belong to a recent step, Oldest.
	if c.Oldest > c.Step || c.Step-c.Oldest > retainedSteps {
		return nil, ErrKeystore
	}
	r := &Ring{
		clusterID: c.ClusterID,
		region:    c.Region,
		signing:   primitive.NewMaterial(c.Signing),
		nkey:      primitive.NewMaterial(c.NKey),
		token:     primitive.NewMaterial(c.Token),
		chain:     chain{current: c.Step, oldest: c.Oldest, seed: primitive.NewMaterial(c.Seed)},
	}
	if len(c.Tree) == 0 {
		r.master = primitive.NewMaterial(c.Master)
		return assemble(r)
	}
	var ok bool
	r.tree, ok = parseTree(c.Tree)
	if !ok || len(c.Master) > 0 {
		return nil, ErrKeystore
	}
	return assemble(r)
}

// checkNames validates a ring's cluster ID and Region name.
func checkNames(clusterID, region string) error {
	if clusterID == "" || len(clusterID) > 64 {
		return errors.New("key ring needs a cluster ID of 1 to 64 bytes")
	}
	if !arn.ValidRegion(region) {
		return errors.New("key ring needs a valid Region name")
	}
	return nil
}
