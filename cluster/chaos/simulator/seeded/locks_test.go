package seeded

import (
	"slices"
	"strings"
	"sync"
	"testing"
)

func TestObserveLocksReportsGroupAndCaller(t *testing.T) {
	if !Available() {
		t.Skip("needs the patched runtime: `make replay` runs it")
	}
	var group Group
	var callers []string
	ObserveLocks(func(g Group, caller string) {
		name, ours := strings.CutPrefix(caller, "github.com/meridian-kms/meridian/cluster/chaos/simulator/seeded.")
		if ours && g == group {
			callers = append(callers, name)
		}
	})
	var wg sync.WaitGroup
	wg.Go(func() {
		group = NewGroup("node")
		wg.Go(lockEachKind) // inherits the group
	})
	wg.Wait()
	lockEachKind() // in no group
	ObserveLocks(nil)
	if want := slices.Repeat([]string{"lockEachKind"}, 3); !slices.Equal(callers, want) {
		t.Errorf("got the callers %q, want %q", callers, want)
	}
}

func lockEachKind() {
	new(sync.Mutex).Lock()
	new(sync.RWMutex).Lock()
	new(sync.RWMutex).RLock()
}
