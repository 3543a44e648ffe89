package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"os"
	"sync"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// Shredder crypto-shreds deleted key material in one Region's saved key rings between backups, by saving
// the key ring again. The zero value checks every directory, which also completes the work of an interrupted
// process.
type Shredder struct {
	keystores  string            // keystoreDigest when the next two fields were computed
	generation string            // of the live ring
	destroyed  string            // keyring.Ring.DestroyedDigest of the live ring
	checked    map[string]string // by the path of a saved ring, destroyed at its last check
}

// Poll saves the key ring in each known directory whose own ring has a wrapping key that the Region has
// destroyed. It skips directories that are offline or have only inherited rings. A directory that fails
// does not stop the others, and is tried again by the next call.
func (s *Shredder) Poll(ctx context.Context, m *Manager, cluster *layout.Cluster) error {
	if !exists(recordFile(m.Dir, m.Name)) { // no key ring was ever saved
		return nil
	}
	o, err := m.owner()
	if err != nil || len(o.record.Saved) == 0 {
		return err
	}
	if err := s.refresh(m, cluster); err != nil {
		return err
	}
	catalog, errs := Catalog{m.Dir}.Read()
	liveRing := sync.OnceValues(m.Region.Ring)
	live := sync.OnceValues(func() (snapshot, error) { return m.readSnapshot(ctx) })
	checked := map[string]string{}
	for _, dir := range m.knownRingDirs(catalog) {
		own := o.ownRings(dir, s.generation)
		outdated, err := s.anyOutdated(ctx, own, liveRing)
		if outdated {
			err = m.saveAgain(ctx, dir, live)
		}
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("shred the key ring in %s: %w", dir, err))
			continue
		}
		for _, r := range own {
			checked[r.path] = s.destroyed
		}
	}
	s.checked = checked
	return errs
}

// refresh updates what s knows of the live key ring. It reopens the ring only if the nodes' files may have
// changed, because that can require a passphrase derivation or a request to a key provider.
func (s *Shredder) refresh(m *Manager, cluster *layout.Cluster) error {
	keystores := m.keystoreDigest(cluster)
	if keystores != "" && keystores == s.keystores {
		return nil
	}
	ring, err := m.Region.Ring()
	if err != nil {
		return err
	}
	s.keystores = keystores
	s.generation, s.destroyed = ring.Generation(), ring.DestroyedDigest()
	return nil
}

// keystoreDigest returns a digest that changes whenever a node saves its key ring. It is empty if a
// node is on another machine.
func (m *Manager) keystoreDigest(cluster *layout.Cluster) string {
	region, ok := cluster.Region(m.Name)
	if !ok {
		return ""
	}
	h := sha256.New()
	for _, n := range region.Nodes {
		if n.Remote {
			return ""
		}
		sealed, _ := os.ReadFile(m.Dir.Node(n.Name).Keystore()) // a lost disk counts as empty
		h.Write(sealed)
	}
	return string(h.Sum(nil))
}

// anyOutdated reports whether the live key ring has destroyed a wrapping key that one of rings, which are earlier
// copies of it, may still have.
func (s *Shredder) anyOutdated(
	ctx context.Context, rings []savedRing, liveRing func() (*keyring.Ring, error),
) (bool, error) {
	for _, r := range rings {
		if s.checked[r.path] == s.destroyed {
			continue
		}
		live, err := liveRing()
		if err != nil {
			return false, err
		}
		old, _, err := openRing(ctx, r.path)
		if err != nil {
			return true, nil // it cannot be checked, but a former passphrase may still open it
		}
		if err := old.DestroyMissing(live, math.MaxUint64); err != nil || old.Changes() > 0 {
			return true, nil
		}
	}
	return false, nil
}

func (m *Manager) saveAgain(ctx context.Context, dir string, readLive func() (snapshot, error)) error {
	live, err := readLive()
	if err != nil {
		return err
	}
	_, err = m.save(ctx, dir, live, usage{})
	return err
}
