package node_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/storage/archive"
	"github.com/meridian-kms/meridian/region/storage/statedb"
	"github.com/meridian-kms/meridian/replication"
)

// TestOldRecordsAreArchived checks that all nodes, including one that was down, drop archived log
// records, and that event listing, replay and verification read them from the archive. If an
// archive file is missing, listing reports the gap and returns the remaining events.
func TestOldRecordsAreArchived(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		place := t.TempDir()
		archived := must(archive.Open(t.Context(), place, "us-east-1"))(t)
		c := nodetest.NewWith(t, func(c *node.Config) {
			c.Archive, c.ArchivePace = archived, node.ArchivePace{Bytes: 8 << 10}
			c.Cluster.History = &layout.History{Millis: time.Minute.Milliseconds()}
		}, 3, "us-east-1")
		c.Ready()
		c.AwaitFeatureLevel()
		ctx, names := t.Context(), c.File.Regions[0].Names()
		admin := func(name string) *adminapi.Client { return must(c.Connect(name))(t) }
		id := *create(c, kms.CreateKeyInput{}).KeyId
		then := must(admin(eastNode).Key(ctx, id, adminapi.KeyQuery{}))(t)
		archiveBeyond := func(beyond uint64) {
			t.Helper()
			for range 50 {
				create(c, kms.CreateKeyInput{})
			}
			time.Sleep(2 * time.Minute)
			create(c, kms.CreateKeyInput{}) // the next log record carries the archive position
			time.Sleep(time.Second)
			for name, n := range c.Nodes {
				if left := n.Status().Archived; left < beyond {
					t.Fatalf("%d records archived on %s, want %d", left, name, beyond)
				}
			}
		}
		c.Stop(names[2])
		archiveBeyond(then.Seq + 1)
		c.Start(names[2])
		archiveBeyond(c.Nodes[eastNode].Status().Archived + 1)

		eventRange := func(name string) (first, last uint64, err error) {
			for e, err := range admin(name).Events(ctx, adminapi.EventQuery{}) {
				if err != nil {
					return first, last, err
				}
				if first == 0 {
					first = e.Seq
				}
				last = e.Seq
			}
			return first, last, nil
		}
		for _, name := range names {
			if first, last, err := eventRange(name); err != nil || first != 1 || last <= c.Nodes[name].Status().Archived {
				t.Errorf("%s listed records %d to %d, %v", name, first, last, err)
			}
			now, err := admin(name).Key(ctx, id, adminapi.KeyQuery{Seq: then.Seq})
			if now.Head = then.Head; err != nil || !reflect.DeepEqual(now, then) {
				t.Errorf("%s returned past state %+v, want %+v; %v", name, now, then, err)
			}
		}
		c.Stop(names[1])
		r, err := statedb.Verify(nil, c.Dir.Node(names[1]).State(), domain(), archived.Reader(ctx))
		if err != nil {
			t.Fatalf("Verify: %v", err)
		}
		if len(r.Problems) > 0 {
			t.Errorf("Verify found problems: %q", r.Problems)
		}
		if r.ArchiveErr != nil {
			t.Errorf("Verify could not read the archive: %v", r.ArchiveErr)
		}
		if r.Meta.Archived.Seq == 0 {
			t.Error("the node has archived no record")
		}

		ok(t, os.Remove(must(filepath.Glob(filepath.Join(place, "us-east-1", "*.gz")))(t)[0]))
		first, last, err := eventRange(eastNode)
		if seen := fmt.Sprint(err); !strings.Contains(seen, "is missing the file that ends with record") || first < 2 || last <= first {
			t.Errorf("without a file: records %d to %d, %s", first, last, seen)
		}
		if _, err := admin(eastNode).Key(ctx, id, adminapi.KeyQuery{Seq: then.Seq}); err == nil || !strings.Contains(err.Error(), "is missing the file") {
			t.Errorf("replay with a missing archive file: %v", err)
		}
	})
}

// TestRegionsSavePeerLogHeads checks that each Region saves the other Region's signed log head.
func TestRegionsSavePeerLogHeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.New(t, 1, "us-east-1", "eu-west-1")
		c.Ready()
		create(c, kms.CreateKeyInput{})
		c.AwaitFeatureLevel()
		time.Sleep(time.Minute)
		for by, about := range map[string]string{westNode: "us-east-1", eastNode: "eu-west-1"} {
			line, _, _ := bytes.Cut(must(os.ReadFile(c.Dir.Node(by).Heads()))(t), []byte("\n"))
			var head replication.Head
			ok(t, json.Unmarshal(line, &head))
			r, _ := c.File.Region(about)
			if err := head.Verify(r.SigningKey); err != nil {
				t.Errorf("head saved by %s: invalid signature: %v", by, err)
			}
			if head.Region != about {
				t.Errorf("head saved by %s: Region = %q, want %q", by, head.Region, about)
			}
			if head.Seq == 0 {
				t.Errorf("head saved by %s: Seq = 0, want that of a log record", by)
			}
			if head.Life != 1 {
				t.Errorf("head saved by %s: Life = %v, want 1", by, head.Life)
			}
			head.Seq++
			if head.Verify(r.SigningKey) == nil {
				t.Error("a modified log head still verifies")
			}
		}
	})
}
