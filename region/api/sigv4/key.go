package sigv4

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"net/http"
	"sync"
)

// maxKeys bounds the signing key cache.
const maxKeys = 4096

// signingScope holds the inputs of signing key derivation.
type signingScope struct{ secret, date, region, service string }

// keyCache caches signing keys, because deriving one costs four HMACs. It is consulted only after
// the access key, Region and date are validated, so arbitrary input cannot fill it.
type keyCache struct {
	mu   sync.RWMutex
	keys map[signingScope]*signingKey
}

func (c *keyCache) get(s signingScope) *signingKey {
	c.mu.RLock()
	key, ok := c.keys[s]
	c.mu.RUnlock()
	if ok {
		return key
	}
	key = s.derive()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys == nil || len(c.keys) >= maxKeys {
		c.keys = map[signingScope]*signingKey{}
	}
	c.keys[s] = key
	return key
}

// signingKey pools HMAC instances for one derived key, since keying an HMAC costs more than
// signing.
type signingKey struct{ idle sync.Pool }

// keyedHMAC is a pooled HMAC with a scratch buffer for the string to sign.
type keyedHMAC struct {
	hash.Hash
	text []byte
}

func (s signingScope) derive() *signingKey {
	key := []byte("AWS4" + s.secret)
	for _, part := range []string{s.date, s.region, s.service, terminator} {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(part))
		key = h.Sum(nil)
	}
	return &signingKey{sync.Pool{New: func() any { return &keyedHMAC{Hash: hmac.New(sha256.New, key)} }}}
}

// sign returns the hex signature of r. payload is the hex SHA-256 of the body.
func sign(key *signingKey, r *http.Request, a *authorization, payload string) []byte {
	sum := sha256.Sum256(appendCanonical(make([]byte, 0, 1024), r, a, payload))
	h := key.idle.Get().(*keyedHMAC)
	defer key.idle.Put(h)
	text := append(h.text[:0], algorithm+"\n"...)
	text = append(append(text, a.stamp...), '\n')
	text = append(append(text, a.date...), '/')
	text = append(append(text, a.region...), '/')
	text = append(append(text, a.service...), '/')
	text = append(append(text, a.terminator...), '\n')
	h.text = hex.AppendEncode(text, sum[:])
	h.Reset()
	h.Write(h.text)
	return hex.AppendEncode(nil, h.Sum(h.text[:0]))
}

func hexOf(sum [sha256.Size]byte) string {
	var text [2 * sha256.Size]byte
	hex.Encode(text[:], sum[:])
	return string(text[:])
}
