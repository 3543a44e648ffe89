package sigv4

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"net/http"
	"sync"
)

// maxKeys bounds the cache: a few dates and Regions of many callers.
const maxKeys = 4096

// signingScope is what a signing key is derived from.
type signingScope struct{ secret, date, region, service string }

// keyCache keeps derived signing keys, because deriving one costs four HMACs. Only the keys of known
// callers, served Regions and dates near today get here, so it fills with the number of callers, not
// with what attackers make up.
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

// signingKey has the HMACs of a key that no request uses at the moment. To key one takes longer than to sign with it.
type signingKey struct{ idle sync.Pool }

// keyed is such an HMAC, with room for what it signs.
type keyed struct {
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
	return &signingKey{sync.Pool{New: func() any { return &keyed{Hash: hmac.New(sha256.New, key)} }}}
}

// sign returns the signature of a request whose body has that hash.
func sign(key *signingKey, r *http.Request, a *authorization, payload string) []byte {
	sum := sha256.Sum256(appendCanonical(make([]byte, 0, 1024), r, a, payload))
	h := key.idle.Get().(*keyed)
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
