package node

import (
	"net/http"
	"sync"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// ringFiles writes the node's key ring to disk. If the files are damaged while the node runs, its memory may hold the
// last copy of the ring. It therefore repairs them at a save, at shutdown, and for `meridian verify`.
type ringFiles struct {
	config *Config
	mu     sync.RWMutex // guards the files
}

func (f *ringFiles) save() error {
	f.mu.Lock()
	err := f.config.Safe.Save(f.config.Ring, f.config.Random)
	f.mu.Unlock()
	if err != nil && f.repair().Repaired {
		return nil
	}
	return err
}

// repair rewrites the files from memory if they are damaged.
func (f *ringFiles) repair() adminapi.RingRepair {
	f.mu.Lock()
	defer f.mu.Unlock()

	c := f.config
	repaired, err := c.Safe.Repair(c.Ring, c.Random)
	if err != nil {
		c.Logger.Warn("the key ring on disk cannot be opened, and was not rewritten", "err", err)
		return adminapi.RingRepair{Error: err.Error()}
	}
	if repaired {
		c.Logger.Warn("the key ring on disk was damaged, and has been rewritten from memory")
	}
	return adminapi.RingRepair{Repaired: repaired}
}

// check returns why the files cannot be opened. It skips the check during a write, which repairs them anyway.
func (f *ringFiles) check() error {
	if !f.mu.TryRLock() {
		return nil
	}
	defer f.mu.RUnlock()
	_, err := f.config.Safe.Open()
	return err
}

// openRingFiles erases the temporary files of an interrupted save, and arranges for the repair at shutdown.
func (n *Node) openRingFiles() error {
	n.ringFiles.config = &n.config
	n.addCleanup(func() { n.ringFiles.repair() })
	return n.config.Safe.Sweep()
}

func (a *adminAPI) repairRing(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, a.ringFiles.repair())
}

func (a *adminAPI) getRingDamage(w http.ResponseWriter, _ *http.Request) {
	var damage string
	if err := a.ringFiles.check(); err != nil {
		damage = err.Error()
	}
	writeJSON(w, damage)
}
