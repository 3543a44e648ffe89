package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestRealPowerLoss simulates power loss on a one-node Region. The node's files are on a
// loop-mounted ext4 image. A copy of the image, taken while the node is paused, contains only data
// that reached the disk. After a restart from the copy, every acknowledged key must exist.
func TestRealPowerLoss(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	dir := t.TempDir()
	d := &disk{image: filepath.Join(dir, "disk.img"), at: filepath.Join(dir, "mnt")}
	if err := d.make(); err != nil {
		t.Skipf("cannot mount a loop device: %v", err)
	}
	t.Cleanup(func() { _ = d.unmount() })
	c := newCluster(t, 1, 1)
	c.data = filepath.Join(d.at, "cluster")
	losses := sizetest.Budget(t, 1)
	acknowledged := map[string]bool{}
	for i := range losses {
		c.up([]string{east}, 1)
		client := c.clientAt(east, c.node(east, 1), 1)
		for key := range acknowledged {
			if _, err := c.retryingClient(east).Describe(key); err != nil {
				t.Fatalf("loss %d: key %s was acknowledged: %v", i, key, err)
			}
		}
		w := &keyWriters{}
		for range 4 {
			w.running.Go(func() { w.run(t, client) })
		}
		kmstest.Eventually(t, "keys are made", func() error {
			if n := len(w.keys()); n < 10+int(i)%17 {
				return fmt.Errorf("%d keys", n)
			}
			return nil
		})
		c.do(t, "pause", east+"/1")
		ok(t, copyFile(d.image, d.image+".cut"))
		c.do(t, "kill", east+"/1")
		w.running.Wait() // the writers stop when the killed node fails their requests
		for _, key := range w.keys() {
			acknowledged[key] = true
		}
		c.do(t, "down")
		kmstest.Eventually(t, "the file system is unmounted", d.unmount) // a killed process may take a moment to exit
		ok(t, os.Rename(d.image+".cut", d.image))
		ok(t, d.mount())
	}
	c.up([]string{east}, 1)
	for key := range acknowledged {
		if _, err := c.retryingClient(east).Describe(key); err != nil {
			t.Errorf("key %s was acknowledged: %v", key, err)
		}
	}
	c.do(t, "verify")
	c.do(t, "down")
	t.Logf("%d power losses, %d keys acknowledged, all there", losses, len(acknowledged))
}

// disk is an ext4 file system in a loop-mounted image file.
type disk struct{ image, at string }

func (d *disk) make() error {
	if os.Geteuid() != 0 {
		return fmt.Errorf("only root may mount")
	}
	if err := os.Mkdir(d.at, 0o700); err != nil {
		return err
	}
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		return err
	}
	if err := os.Truncate(d.image, 192<<20); err != nil {
		return err
	}
	if out, err := exec.Command("mkfs.ext4", "-q", "-F", d.image).CombinedOutput(); err != nil {
		return fmt.Errorf("mkfs.ext4: %w: %s", err, out)
	}
	return d.mount()
}

func (d *disk) mount() error {
	if out, err := exec.Command("mount", "-o", "loop", d.image, d.at).CombinedOutput(); err != nil {
		return fmt.Errorf("mount: %w: %s", err, out)
	}
	return nil
}

func (d *disk) unmount() error {
	if out, err := exec.Command("umount", d.at).CombinedOutput(); err != nil {
		return fmt.Errorf("umount: %w: %s", err, out)
	}
	return nil
}

// copyFile copies a disk image, keeping it sparse.
func copyFile(from, to string) error {
	if out, err := exec.Command("cp", "--sparse=always", from, to).CombinedOutput(); err != nil {
		return fmt.Errorf("cp: %w: %s", err, out)
	}
	return nil
}

// keyWriters creates keys until a request fails and records the IDs of acknowledged keys.
type keyWriters struct {
	running sync.WaitGroup
	mu      sync.Mutex
	created []string
}

func (w *keyWriters) run(t *testing.T, client kmstest.User) {
	for {
		out, err := client.CreateKey(t.Context(), &kms.CreateKeyInput{})
		if err != nil {
			return
		}
		w.mu.Lock()
		w.created = append(w.created, *out.KeyMetadata.KeyId)
		w.mu.Unlock()
	}
}

func (w *keyWriters) keys() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return append([]string(nil), w.created...)
}
