package e2e

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestAttackAuditLogTampering changes one byte in a node's audit log. `meridian verify` must
// report the record, and the cluster must still start.
func TestAttackAuditLogTampering(t *testing.T) {
	skipIfShort(t)
	sizetest.Slow(t)
	t.Parallel()
	c := start(t, []string{east, west}, 1)
	for range 3 {
		c.retryingClient(east).Make(false)
	}
	c.do(t, "verify")
	c.do(t, "down") // flushes buffered audit records
	name := layout.NodeName(east, 1)
	path := filepath.Join(layout.Dir(c.data).Node(name).Audit(), "00000001.jsonl")
	text, err := os.ReadFile(path)
	ok(t, err)
	i := bytes.Index(text, []byte(`"eventName":"CreateKey"`))
	if i < 0 {
		t.Fatalf("no CreateKey in %s", text)
	}
	copy(text[i:], `"eventName":"CreateLey"`)
	ok(t, os.WriteFile(path, text, 0o600))
	output, err := c.run("verify")
	if err == nil || !strings.Contains(output, "audit log: hash chain is broken") {
		t.Errorf("verify: %v\n%s", err, output)
	}
	c.do(t, "up", "--detach")
}
