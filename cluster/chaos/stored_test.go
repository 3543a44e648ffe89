package chaos_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
)

// deleteMaterial runs a workload that deletes imported material, and returns the verdicts by checker.
func deleteMaterial(
	t *testing.T, o bubbletest.Options, faults string, extra ...chaos.Auditor,
) map[string]clients.Verdict {
	schedule, err := chaos.ParseSchedule(faults)
	kmstest.OK(t, err)
	verdicts := map[string]clients.Verdict{}
	synctest.Test(t, func(t *testing.T) {
		o.Options = operate.Options{Regions: []string{"us-east-1"}, Nodes: 3}
		c := bubbletest.New(t, o)
		report, err := chaos.Run(t.Context(), c.Cluster.Cluster, chaos.Options{
			For:        6 * time.Second,
			Clients:    2,
			Pace:       time.Second,
			Operations: []string{"DeleteImportedKeyMaterial"},
			Schedule:   append(chaos.Schedule{}, schedule...),
			Auditors:   extra,
		})
		kmstest.OK(t, err)
		for _, v := range report.Verdicts {
			verdicts[v.Checker] = v
		}
	})
	return verdicts
}

func TestAuditAndShreddingPass(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	verdicts := deleteMaterial(t, bubbletest.Options{}, "0s kill us-east-1/1 for 1s\n3s replace us-east-1/2")
	for _, checker := range []string{"audit", "shredding"} {
		if v := verdicts[checker]; v.Result() != "ok" {
			t.Error(v)
		}
	}
}

func TestAuditAndShreddingFindDefects(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	// One node saves its key ring in the wrong place, so that the old one stays on its disk.
	keepOldRing := func(c *node.Config) {
		if c.Node.Name != "us-east-1/2" {
			return
		}
		c.Safe = layout.NodeDir(t.TempDir()).Ring()
		if err := c.Safe.Create(c.Ring, rand.Reader); err != nil {
			t.Error(err)
		}
	}
	// Another loses the records of one operation.
	dropRecords := func(ctx context.Context, c *operate.Cluster) clients.Verdict {
		<-ctx.Done()
		path := filepath.Join(c.Dir.Node("us-east-1/1").Audit(), "00000001.jsonl")
		text, err := os.ReadFile(path)
		if err == nil {
			lines := slices.DeleteFunc(bytes.SplitAfter(text, []byte("\n")), func(line []byte) bool {
				return bytes.Contains(line, []byte("DeleteImportedKeyMaterial"))
			})
			err = os.WriteFile(path, bytes.Join(lines, nil), 0o600)
		}
		if err != nil {
			t.Error(err)
		}
		return clients.Verdict{}
	}
	verdicts := deleteMaterial(t, bubbletest.Options{Change: keepOldRing}, "", dropRecords)
	for checker, want := range map[string]string{
		"audit":     `^us-east-1/1 responded to DeleteImportedKeyMaterial `,
		"shredding": `^at [0-5]\.\d+ s, the stored key ring of us-east-1/2 could unwrap `, // during the load
	} {
		if v := verdicts[checker]; !regexp.MustCompile(want).MatchString(v.Violation) {
			t.Errorf("got %s, want %s", v, want)
		}
	}
}
