package integration_test

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/adminapi"
)

func TestVerifyFindsUnusableNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const east, victim = "us-east-1", "us-east-1/2"
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{east}, Nodes: 3}})
		ctx, dir := t.Context(), c.Dir.Node(victim)
		c.KMS(east).Make(false)
		c.At(victim).Keys() // wait until the victim has applied the new key
		v, err := c.Client().Verify(ctx)
		if err != nil || !v.OK || v.Nodes[1].Unwrapped != 1 {
			t.Fatalf("healthy cluster: %v, %+v", err, v)
		}
		node, err := adminapi.Connect(c.Program.Network, c.Dir, victim)
		kmstest.OK(t, err)
		if check, err := node.CheckRing(ctx); err != nil || check != (adminapi.RingCheck{Unwrapped: 1}) {
			t.Errorf("check on the node: %+v, %v", check, err)
		}

		kmstest.OK(t, c.Restart(ctx, victim)) // moves the write-ahead log into a table
		kmstest.OK(t, c.Stop(ctx, victim))
		expect := func(wantErr error, texts ...string) {
			t.Helper()
			v, err := c.Client().Verify(ctx)
			report := v.Text()
			if err != nil {
				report += err.Error()
			}
			if v.OK {
				t.Fatalf("verification passed, want a failure:\n%s", report)
			}
			if !errors.Is(err, wantErr) {
				t.Fatalf("error = %v, want %v", err, wantErr)
			}
			if len(v.Nodes) != 3 {
				t.Fatalf("the report has %d nodes, want 3:\n%s", len(v.Nodes), report)
			}
			if strings.Contains(report, ".go:") {
				t.Fatalf("the report has a stack trace:\n%s", report)
			}
			for _, text := range append(texts, "meridian replace "+victim) {
				if !strings.Contains(report, text) {
					t.Errorf("report lacks %q:\n%s", text, report)
				}
			}
		}
		other, err := keyring.New(c.File.ID, east, rand.Reader)
		kmstest.OK(t, err)
		kmstest.OK(t, dir.Ring().Save(other, rand.Reader))
		expect(nil, "BAD", "cannot decrypt 1 of 1 key materials")

		kmstest.OK(t, os.Truncate(dir.Keystore(), 100))
		expect(nil, "BAD", "key ring cannot be opened")

		tables, err := fs.Glob(os.DirFS(dir.State()), "*/*.sst")
		if err != nil || len(tables) == 0 {
			t.Fatalf("tables: %v, %v", tables, err)
		}
		table := filepath.Join(dir.State(), tables[0])
		data, err := os.ReadFile(table)
		kmstest.OK(t, err)
		data[10] ^= 0xff
		kmstest.OK(t, os.WriteFile(table, data, 0o600))
		expect(client.ErrUnknown, "DAMAGED")
		kmstest.OK(t, os.Truncate(table, 10))
		expect(client.ErrUnknown, "DAMAGED")
		kmstest.OK(t, os.Remove(table))
		expect(client.ErrUnknown, "DAMAGED")
	})
}
