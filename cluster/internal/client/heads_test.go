package client

import (
	"crypto/rand"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication"
)

// TestAttackTwoHistories checks that a forked or truncated event log is detected from the signed
// log heads, and that heads with a forged signature are ignored.
func TestAttackTwoHistories(t *testing.T) {
	c := &Client{Dir: layout.Dir(t.TempDir()), Layout: &layout.Cluster{ID: "c"}}
	rings := map[string]*keyring.Ring{}
	for _, name := range []string{"us-east-1", "eu-west-1", "ap-southeast-2"} {
		ring, err := keyring.New("c", name, rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		rings[name] = ring
		c.Layout.Regions = append(c.Layout.Regions, layout.Region{Name: name, SigningKey: ring.Public().Signing, Nodes: []layout.Node{{Name: name + "/1", ID: name}}})
		if err := os.MkdirAll(string(c.Dir.Node(name+"/1")), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	sendHead := func(to, signer string, seq uint64, chain byte) {
		h := replication.Head{Region: "us-east-1", Life: 1, Seq: seq, Chain: make([]byte, 32)}
		h.Chain[0] = chain
		h.Sign(rings[signer])
		line, err := json.Marshal(h)
		if err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(c.Dir.Node(to+"/1").Heads(), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.Write(append(line, '\n')); err != nil {
			t.Fatal(err)
		}
	}
	nodes := []view.NodeVerification{{Name: "us-east-1/1", Life: 1, Seq: 10}}
	expect := func(what, want string) {
		t.Helper()
		h := c.loadSignedHeads()
		if got := strings.Join(h.contradictions(nodes), "; "); got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	sendHead("eu-west-1", "us-east-1", 7, 1)
	sendHead("ap-southeast-2", "us-east-1", 7, 1)
	expect("consistent heads", "")
	sendHead("ap-southeast-2", "eu-west-1", 8, 1)
	sendHead("eu-west-1", "eu-west-1", 8, 2)
	expect("forged signatures", "")
	sendHead("eu-west-1", "us-east-1", 9, 1)
	sendHead("ap-southeast-2", "us-east-1", 9, 2)
	expect("two", "us-east-1 forked its event log: it signed one hash of record 9 for eu-west-1 and a different one for ap-southeast-2")
	left := filepath.Join(c.Dir.RetainedAudit("us-east-1"), "2-gone")
	if err := os.MkdirAll(left, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(left, "00000001.jsonl"), []byte(`{"meridian":{"number":1}}`+"\n"+`{"meridian":{"number":2,"previous":"00"}}`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if found := c.checkFormerAuditLogs(c.loadSignedHeads()).problems; len(found) != 1 || !strings.Contains(found[0], "hash chain is broken at record 2") {
		t.Errorf("problems in a former node's audit log: %q", found)
	}
	sendHead("ap-southeast-2", "us-east-1", 12, 1)
	expect("fork and truncation", "us-east-1 forked its event log: it signed one hash of record 9 for eu-west-1 and a different one for ap-southeast-2; "+
		"us-east-1 truncated its event log: it sent ap-southeast-2 a signed hash of record 12, but its nodes end at record 10")

	c.Layout.Regions[0].Life = 2
	expect("a recovery that the nodes have yet to log", "")
	recovered := c.loadSignedHeads()
	if heads := recovered.of("us-east-1"); len(heads) > 0 {
		t.Errorf("the recovered log must match %d heads of its earlier life, want none", len(heads))
	}
}
