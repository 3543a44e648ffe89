package region

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

// idBytes returns n bytes for a new identifier, from Config.GenerateID if set and otherwise at random.
func (st *state) idBytes(account string, n int) ([]byte, error) {
	if st.GenerateID == nil {
		return st.random(n)
	}
	b := make([]byte, n)
	st.GenerateID(account, b)
	return b, nil
}

func (st *state) newKeyID(account string, multiRegion *bool) (string, error) {
	b, err := st.idBytes(account, len(uuid.UUID{}))
	if err != nil {
		return "", err
	}
	id, err := uuid.NewRandomFromReader(bytes.NewReader(b))
	if err != nil {
		return "", fmt.Errorf("generate key ID: %w", err)
	}
	if st.GenerateID == nil { // users' snapshots contain the fixed IDs
		id = arn.WithChecksum(id)
	}
	return arn.NewKeyID(id, multiRegion != nil && *multiRegion), nil
}

// SeededIDs returns a deterministic ID source for Config.GenerateID. Each account has its own stream,
// so parallel tests in different accounts do not affect each other's IDs. Do not reuse a seed in a
// Region that already has IDs generated from it.
func SeededIDs(seed string) func(account string, b []byte) {
	var mu sync.Mutex
	accounts := make(map[string]*rand.ChaCha8) // never evicted: an entry is smaller than the account's keys
	return func(account string, b []byte) {
		mu.Lock()
		defer mu.Unlock()
		ids := accounts[account]
		if ids == nil {
			ids = rand.NewChaCha8(sha256.Sum256([]byte(account + "/" + seed)))
			accounts[account] = ids
		}
		_, _ = ids.Read(b) // ChaCha8.Read never fails
	}
}
