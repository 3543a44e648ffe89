package keyring

import (
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/meridian-kms/meridian/keyengine/primitive"
)

// Errors of HPKE encryption between Regions.
var (
	// ErrErased means that the requested version (ratchet step) of the Region's HPKE key has been
	// erased.
	ErrErased = errors.New(
		"sealing key is erased: the key that decrypts replicated key material has since been rotated",
	)
	// ErrFuture means that the requested version (ratchet step) of the Region's HPKE key is too far
	// ahead of the current one.
	ErrFuture = errors.New("sealing key step is too far in the future: it is too many rotations ahead of the key ring")
	// ErrSealingKey means that a Region's HPKE public key (sealing key) is malformed.
	ErrSealingKey = errors.New("invalid public sealing key")
	// ErrOpen means that an HPKE message failed to decrypt.
	ErrOpen = errors.New("cannot decrypt HPKE message")
)

const (
	retainedSteps = 2       // number of past ratchet steps whose keys are retained
	maxStepsAhead = 2       // future steps accepted, since a peer may learn of a step before this node
	maxJump       = 1 << 16 // largest single advance; unreachable at one step per day
)

// chain is a one-way ratchet of seeds for HPKE sealing keys. Each seed derives the next but not the
// previous one, so erasing a seed makes messages for its step undecryptable (forward secrecy).
type chain struct {
	current uint64
	oldest  uint64             // ratchet step that seed belongs to
	seed    primitive.Material // oldest retained seed, which derives all later ones
	keys    map[uint64]hpke.PrivateKey
}

func kem() hpke.KEM   { return hpke.MLKEM768X25519() }
func kdf() hpke.KDF   { return hpke.HKDFSHA256() }
func aead() hpke.AEAD { return hpke.AES256GCM() }

// nextSeed derives the seed of the next ratchet step.
func nextSeed(seed primitive.Material) (after primitive.Material, err error) {
	err = seed.Use(func(b []byte) error {
		n, err := hkdf.Key(sha256.New, b, nil, "meridian/sealing/1", keyBytes)
		if err != nil {
			return err
		}
		defer clear(n)
		after = primitive.NewMaterial(n)
		return nil
	})
	return after, err
}

// key returns the HPKE key pair for a ratchet step, deriving and caching it on first use. Each step's
// seed derives the next one by a one-way function, and c.seed is the seed of step c.oldest, so the keys
// of earlier steps are unrecoverable.
func (c *chain) key(step uint64) (hpke.PrivateKey, error) {
	switch {
	case step < c.oldest:
		return nil, ErrErased
	case step > c.current+maxStepsAhead:
		return nil, ErrFuture
	}
	if k, ok := c.keys[step]; ok {
		return k, nil
	}
	seed := primitive.NewMaterial(c.seed.Bytes()) // a copy, because the loop destroys each seed that it passes
	defer func() { seed.Destroy() }()
	for at := c.oldest; at < step; at++ {
		after, err := nextSeed(seed)
		if err != nil {
			return nil, err
		}
		seed.Destroy()
		seed = after
	}
	var k hpke.PrivateKey
	err := seed.Use(func(b []byte) (err error) {
		k, err = kem().DeriveKeyPair(b)
		return err
	})
	if err != nil {
		return nil, err
	}
	if c.keys == nil {
		c.keys = map[uint64]hpke.PrivateKey{}
	}
	c.keys[step] = k
	return k, nil
}

// advance moves the ratchet to step and erases the seeds more than retainedSteps behind it.
func (c *chain) advance(step uint64) error {
	if step <= c.current {
		return nil
	}
	if step-c.current > maxJump {
		return ErrFuture
	}
	for c.oldest+retainedSteps < step {
		after, err := nextSeed(c.seed)
		if err != nil {
			return err
		}
		c.seed.Destroy()
		c.seed = after
		delete(c.keys, c.oldest)
		c.oldest++
	}
	c.current = step
	return nil
}

// SealingStep returns the current version (ratchet step) of the HPKE key that peers use to encrypt
// to this Region. A new ring is at step 0.
func (r *Ring) SealingStep() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.chain.current
}

// SealingKey returns the HPKE public key for a ratchet step, which peers use to encrypt to this
// Region. All nodes of a Region derive the same key.
func (r *Ring) SealingKey(step uint64) ([]byte, error) {
	k, err := r.sealingKey(step)
	if err != nil {
		return nil, err
	}
	return k.PublicKey().Bytes(), nil
}

func (r *Ring) sealingKey(step uint64) (hpke.PrivateKey, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	k, err := r.chain.key(step)
	if err != nil {
		return nil, fmt.Errorf("step %d: %w", step, err)
	}
	return k, nil
}

// AdvanceTo rotates the Region's HPKE key forward to version step, and erases the seeds of versions
// that are more than two steps old. It ignores a step that is not ahead. The erased seeds remain in
// the keystore until the next Save.
func (r *Ring) AdvanceTo(step uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.chain.current
	if err := r.chain.advance(step); err != nil {
		return fmt.Errorf("step %d: %w", step, err)
	}
	if r.chain.current != before {
		r.changes.Add(1)
	}
	return nil
}

// Sealer is an HPKE sender that encrypts a sequence of messages to one Region. They must be
// decrypted in the same order.
type Sealer struct{ sender *hpke.Sender }

// Opener is an HPKE recipient that decrypts a Sealer's messages in order.
type Opener struct{ recipient *hpke.Recipient }

// SealTo creates an HPKE sender for a Region's public sealing key. The recipient needs the
// encapsulated key enc and the same info.
func SealTo(public, info []byte) (s *Sealer, enc []byte, err error) {
	key, err := kem().NewPublicKey(public)
	if err != nil {
		return nil, nil, ErrSealingKey
	}
	enc, sender, err := hpke.NewSender(key, kdf(), aead(), info)
	if err != nil {
		return nil, nil, fmt.Errorf("create HPKE sender: %w", err)
	}
	return &Sealer{sender}, enc, nil
}

// Seal encrypts the next message and authenticates the associated data aad.
func (s *Sealer) Seal(aad, plaintext []byte) ([]byte, error) {
	sealed, err := s.sender.Seal(aad, plaintext)
	if err != nil {
		return nil, fmt.Errorf("seal: %w", err)
	}
	return sealed, nil
}

// OpenFrom creates an HPKE recipient for the sealing key of a ratchet step. A wrong enc or info may
// go undetected until Open fails.
func (r *Ring) OpenFrom(step uint64, enc, info []byte) (*Opener, error) {
	k, err := r.sealingKey(step)
	if err != nil {
		return nil, err
	}
	recipient, err := hpke.NewRecipient(enc, k, kdf(), aead(), info)
	if err != nil {
		return nil, ErrOpen
	}
	return &Opener{recipient}, nil
}

// Open decrypts the next message. A failure does not advance the sequence number, so the Opener
// remains usable.
func (o *Opener) Open(aad, sealed []byte) ([]byte, error) {
	plaintext, err := o.recipient.Open(aad, sealed)
	if err != nil {
		return nil, ErrOpen
	}
	return plaintext, nil
}
