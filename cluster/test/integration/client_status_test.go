package integration_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
)

// On a full disk, a node that stops can create its exit file but not write to it.
func TestStatusAfterFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const name = "us-east-1/1"
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1}})
		kmstest.OK(t, c.Stop(t.Context(), name))
		kmstest.OK(t, process.Node(c.Dir, name).Fail(1))
		kmstest.OK(t, os.Truncate(c.Dir.Node(name).Exit(), 0))
		s, err := c.Client().Status(t.Context())
		kmstest.OK(t, err)
		if text := s.Text(); s.DiskFull || !strings.Contains(text, "failed (3: storage)") {
			t.Errorf("disk full: %t, status:\n%s", s.DiskFull, text)
		}
		s.DiskFull = true
		if text := s.Text(); !strings.Contains(text, "make room") {
			t.Errorf("status does not advise freeing disk space:\n%s", text)
		}
	})
}
