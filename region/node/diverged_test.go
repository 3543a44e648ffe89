package node_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/cockroachdb/pebble/v2"

	"github.com/meridian-kms/meridian/region/node/nodetest"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// TestDivergedNodeStops checks that a node stops when its state digest differs from the leader's,
// and that the Region keeps accepting writes.
func TestDivergedNodeStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "us-east-1/3"
		c := nodetest.New(t, 3, "us-east-1")
		c.Ready()
		create(c, kms.CreateKeyInput{})
		time.Sleep(time.Second) // wait until the node has applied the write
		c.Stop(name)
		corruptDigest(t, c.Dir.Node(name).State())

		reasons := make(chan error, 1)
		c.Failed = func(_ string, err error) { reasons <- err }
		c.Start(name)
		for len(reasons) == 0 {
			create(c, kms.CreateKeyInput{})
			time.Sleep(time.Second)
		}
		if err := <-reasons; !errors.Is(err, statedb.ErrDiverged) || strings.Contains(err.Error(), "\n") {
			t.Errorf("the node stopped: %v", err)
		}
		create(c, kms.CreateKeyInput{})
	})
}

// corruptDigest alters a stopped node's stored state digest, as if the node had applied its last
// log record differently.
func corruptDigest(t *testing.T, state string) {
	t.Helper()
	r, err := statedb.Verify(nil, state, domain(), nil) // read the digest as of shutdown
	if err != nil {
		t.Fatal(err)
	}
	was := r.Meta.Digest[:]
	generations, err := filepath.Glob(filepath.Join(state, "gen-*"))
	if err != nil || len(generations) != 1 {
		t.Fatalf("generations %q, %v", generations, err)
	}
	db, err := pebble.Open(generations[0], &pebble.Options{FormatMajorVersion: pebble.FormatTableFormatV6, Logger: discardLogger{}})
	if err != nil {
		t.Fatal(err)
	}
	now := bytes.Clone(was)
	now[0] ^= 1
	rows, err := db.NewIter(nil)
	if err != nil {
		t.Fatal(err)
	}
	changed := map[string][]byte{} // the metadata row and the last log record's row
	for ok := rows.First(); ok; ok = rows.Next() {
		if bytes.Contains(rows.Value(), was) {
			changed[string(rows.Key())] = bytes.Replace(rows.Value(), was, now, 1)
		}
	}
	err = rows.Close()
	for key, value := range changed {
		err = errors.Join(err, db.Set([]byte(key), value, pebble.Sync))
	}
	if err = errors.Join(err, db.Close()); err != nil || len(changed) != 2 {
		t.Fatalf("%d rows changed, %v", len(changed), err)
	}
}

type discardLogger struct{}

func (discardLogger) Infof(string, ...any)  {}
func (discardLogger) Errorf(string, ...any) {}
func (discardLogger) Fatalf(string, ...any) { os.Exit(2) }
