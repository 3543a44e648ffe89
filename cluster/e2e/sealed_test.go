package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/rootlock"
)

// TestSealedNodes has a passphrase keep the root keys. Nodes that are started without it are sealed and say so, the Region
// goes on, and the passphrase opens them.
func TestSealedNodes(t *testing.T) {
	amongDrills(t)
	t.Parallel()
	knows := []string{rootlock.PassphraseVariable + "=correct horse battery staple"}
	c := place(t, 1, nodes)
	c.env = knows
	c.up([]string{east}, nodes, "--root-key", "passphrase")
	us := c.client(east)
	key := us.Make(false)
	blob := us.Seal(key, "kept by a passphrase")

	c.env = nil
	one := layout.NodeName(east, 3)
	c.do(t, "stop", one)
	if out, err := c.run("start", one); err == nil || !strings.Contains(err.Error(), "is sealed") {
		t.Errorf("start without the passphrase: %v\n%s", err, out)
	}
	if says := c.do(t, "status"); !strings.Contains(says, "sealed") || !strings.Contains(says, one+": ") || !strings.Contains(says, "unseal") {
		t.Errorf("status does not say that the node is sealed:\n%s", says)
	}
	opens := func() {
		t.Helper()
		out, err := c.patient(east).Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: blob})
		if err != nil || string(out.Plaintext) != "kept by a passphrase" {
			t.Errorf("decrypted %v", err)
		}
	}
	opens()
	c.env = []string{rootlock.PassphraseVariable + "=another passphrase"}
	if _, err := c.run("unseal"); err == nil || !strings.Contains(err.Error(), "another one") {
		t.Errorf("unseal with another passphrase: %v", err)
	}
	c.env = knows
	c.do(t, "unseal", one)
	c.do(t, "start", one) // waits until it is ready
	if says := c.do(t, "status"); strings.Contains(says, "sealed") {
		t.Errorf("status still says that the node is sealed:\n%s", says)
	}
	c.do(t, "backup", east, filepath.Join(t.TempDir(), "backup"), "--keyring", filepath.Join(t.TempDir(), "safe"))
	c.do(t, "replace", "--force", one) // opens the ring of another node, and locks the new one

	c.do(t, "down")
	c.do(t, "up", "--detach", "--root-key", "file") // from now on without
	c.env = nil
	c.do(t, "restart", one)
	opens()
	if files := c.filesWith(t, []byte("correct horse")); len(files) > 0 {
		t.Errorf("the passphrase is in %v", files)
	}
}
