package inprocess_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// Startup must spend at most 100 ms waiting on timers. Virtual time excludes CPU time.
func TestStartupWaitIsShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		bubbletest.New(t, bubbletest.Options{Options: operate.Options{Nodes: 1, Ephemeral: true}})
		if waited := time.Since(start); waited > 100*time.Millisecond {
			t.Errorf("startup waited %v, want at most 100ms", waited)
		}
	})
}
