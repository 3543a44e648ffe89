package node_test

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/internal/scratch"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestStartRemovesStaleCheckpoints checks that startup removes old checkpoints, except those that a
// command is still reading.
func TestStartRemovesStaleCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "us-east-1/1"
		c := nodetest.New(t, 1, "us-east-1")
		c.Ready()
		admin := must(c.Connect(name))(t)
		left := must(admin.Checkpoint(t.Context()))(t).Path
		time.Sleep(time.Second) // checkpoints are named by timestamp
		read := must(admin.Checkpoint(t.Context()))(t).Path
		release := must(scratch.Lock(read))(t)
		defer release()
		c.Stop(name)
		c.Start(name)
		if _, err := os.Stat(left); !os.IsNotExist(err) {
			t.Errorf("a copy without a reader: %v", err)
		}
		if _, err := os.Stat(read); err != nil {
			t.Errorf("a copy that a command reads: %v", err)
		}
	})
}
