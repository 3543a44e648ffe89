package operate

import (
	"errors"
	"runtime"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/layout"
)

// TestConcurrentUpdates changes cluster.json through one handle from several goroutines while
// another goroutine reads it. The race detector reports any unguarded access to Cluster.File.
func TestConcurrentUpdates(t *testing.T) {
	c, err := Prepare(t.TempDir(), Options{Nodes: 1, AnyPort: true}, process.Program{}, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	initial := c.Client().Layout

	const updates = 8
	var writers errgroup.Group
	for range updates {
		writers.Go(func() error {
			return c.update(func(cluster *layout.Cluster) error { cluster.ClockOffsetSeconds++; return nil })
		})
		writers.Go(func() error {
			_, err := c.reload()
			return errors.Join(err, c.Heal(t.Context(), "", ""))
		})
	}
	done := make(chan error, 1)
	go func() { done <- writers.Wait() }()
	for last := int64(0); len(done) == 0; runtime.Gosched() {
		offset := c.Client().Layout.ClockOffsetSeconds
		if offset < last {
			t.Errorf("the snapshot went back from update %d to %d", last, offset)
		}
		last = offset
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if got := c.File.ClockOffsetSeconds; got != updates {
		t.Errorf("File reflects %d updates, want %d", got, updates)
	}
	if initial.ClockOffsetSeconds != 0 {
		t.Error("an update modified an earlier snapshot")
	}
}
