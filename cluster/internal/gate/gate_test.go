package gate

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// A seeder must wait for the requests that entered before its scope, but not for those that were checked against it.
func TestScopeDrainsOnlyEarlierRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		dir := layout.Dir(t.TempDir())
		g.TryEnterOutside(nil)
		lock, err := LockScope(t.Context(), dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := lock.Set(new(adminapi.HoldScope)); err != nil {
			t.Fatal(err)
		}
		g.Follow(dir)
		scope := g.Scope()
		if g.TryEnterOutside(nil) || !g.TryEnterOutside(scope) || !g.TryEnterOutside(scope) {
			t.Fatal("exactly the requests that were checked against the scope must enter")
		}
		g.LeaveOutside(scope)
		if g.Holding() {
			t.Error("holding, although an unchecked request is inside")
		}
		g.LeaveOutside(nil)
		g.Follow(dir)
		if !g.Holding() {
			t.Error("not holding, although only a checked request is inside")
		}

		for _, covered := range []bool{false, true} {
			err := g.AwaitOpenFor(t.Context(), time.Second, func(*adminapi.HoldScope) bool { return covered })
			if (err != nil) != covered {
				t.Errorf("AwaitOpenFor with a request that the scope covers (%t): %v", covered, err)
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := LockScope(ctx, dir); err == nil {
			t.Error("two seeders hold the lock")
		}
		lock.file.Close() // as if the seeder were killed
		g.Follow(dir)
		if g.Scope() != nil || g.Holding() {
			t.Error("the scope outlives its holder")
		}
	})
}

func TestLockClosesTheGate(t *testing.T) {
	var g Gate
	dir := layout.Dir(t.TempDir())
	unlock, err := Lock(dir)
	if err != nil {
		t.Fatal(err)
	}
	g.Follow(dir)
	if g.TryEnterOutside(nil) {
		t.Error("a request entered while the lock was held")
	}
	unlock()
	g.Follow(dir)
	if !g.TryEnterOutside(nil) {
		t.Error("the gate stays closed without the lock")
	}
}
