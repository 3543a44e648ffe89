package backup

import (
	"context"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// This file keeps a mistyped passphrase from locking the only saved key ring. The other root key providers
// check their own credentials, but any passphrase yields a lock. Reading the Region's key ring does not prove it
// either, because a node on another machine keeps the provider that it joined with.

const passphraseProvider = "passphrase"

// newLock returns the lock for a key ring that is about to be saved. It is unconfirmed if it comes from a
// passphrase that no local node of the Region can check. It is an error if those nodes have another one.
func (m *Manager) newLock(ctx context.Context) (lock *keyring.Lock, unconfirmed bool, err error) {
	cluster, err := layout.ReadCluster(m.Dir)
	if err != nil {
		return nil, false, err
	}
	lock, err = m.Region.Lock()
	if err != nil || cluster.RootKey != passphraseProvider {
		return lock, false, err
	}
	var rejection error
	for _, node := range cluster.LocalNodes() {
		if layout.RegionOf(node) != m.Name {
			continue
		}
		opens, err := passphraseUnlocks(ctx, string(m.Dir.Node(node)))
		if opens {
			return lock, false, nil
		}
		if err != nil {
			rejection = fmt.Errorf("root key of node %s: %w", node, err)
		}
	}
	return lock, true, rejection
}

// passphraseUnlocks reports whether the root key in dir is locked with this process's passphrase. It returns an
// error only if it finds one that is locked with a passphrase, and cannot open it.
func passphraseUnlocks(ctx context.Context, dir string) (bool, error) {
	note, _ := layout.NodeDir(dir).Ring().Note() // a file that cannot be read confirms nothing
	if !strings.HasPrefix(note, `{"`+passphraseProvider+`":`) {
		return false, nil
	}
	_, err := rootlock.Open(ctx, note, rootlock.SecretsFromEnv())
	return err == nil, err
}

// unlocksLike reports whether the operator can open a key ring that is saved from s, given that they can open old.
func (s snapshot) unlocksLike(ctx context.Context, old savedRing) bool {
	if !s.unconfirmedLock {
		return true
	}
	opens, _ := passphraseUnlocks(ctx, old.path)
	return opens
}
