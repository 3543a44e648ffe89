package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// TestSealedNodes protects the root keys with a passphrase. A node started without it must report
// that it is sealed, the Region must stay available, and `meridian unseal` must unseal the node.
func TestSealedNodes(t *testing.T) {
	skipIfShort(t)
	sizetest.OnRequest(t, "drills")
	t.Parallel()
	passphraseEnv := []string{rootlock.PassphraseVariable + "=correct horse battery staple"}
	c := newCluster(t, 1, nodes)
	c.env = passphraseEnv
	c.up([]string{east}, nodes, "--root-key", "passphrase")
	us := c.client(east)
	key := us.Make(false)
	blob := us.Seal(key, "kept by a passphrase")

	c.env = nil
	one := layout.NodeName(east, 3)
	c.do(t, "stop", one)
	if out, err := c.run("start", one); err == nil || !strings.Contains(err.Error(), "is running but sealed") {
		t.Errorf("start without the passphrase: %v\n%s", err, out)
	}
	if message := c.do(t, "status"); !strings.Contains(message, "sealed") || !strings.Contains(message, one+": ") || !strings.Contains(message, "unseal") {
		t.Errorf("status does not say that the node is sealed:\n%s", message)
	}
	opens := func() {
		t.Helper()
		out, err := c.retryingClient(east).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob})
		if err != nil || string(out.Plaintext) != "kept by a passphrase" {
			t.Errorf("decrypted %v", err)
		}
	}
	opens()
	c.env = []string{rootlock.PassphraseVariable + "=another passphrase"}
	if _, err := c.run("unseal"); err == nil || !strings.Contains(err.Error(), "incorrect passphrase") {
		t.Errorf("unseal with another passphrase: %v", err)
	}
	c.env = passphraseEnv
	c.do(t, "unseal", one)
	c.do(t, "start", one) // waits until the node is ready
	if message := c.do(t, "status"); strings.Contains(message, "sealed") {
		t.Errorf("status still says that the node is sealed:\n%s", message)
	}
	c.do(t, "backup", east, filepath.Join(t.TempDir(), "backup"), "--keyring", filepath.Join(t.TempDir(), "safe"))
	c.do(t, "replace", "--force", one) // unlocks another node's key ring and protects the new node's copy

	c.do(t, "down")
	c.do(t, "up", "--detach", "--root-key", "file") // switch to root keys without a passphrase
	c.env = nil
	c.do(t, "restart", one)
	opens()
	if files := c.filesWith(t, []byte("correct horse")); len(files) > 0 {
		t.Errorf("the passphrase is in %v", files)
	}
}
