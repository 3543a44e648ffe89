package console

import (
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

func TestFencingLessonAsksForServe(t *testing.T) {
	_, c := newConsole(t)
	lc, err := (&console{ctx: t.Context(), dir: c.Dir}).open()
	if err != nil {
		t.Fatal(err)
	}
	backend, err := lc.OpenBackend(&scenario.Scenario{})
	if err != nil {
		t.Fatal(err)
	}
	err = backend.Supports(world.Fencing)
	if err == nil || !strings.Contains(err.Error(), "meridian serve") {
		t.Errorf("fencing on a persistent cluster: error = %v, want one that names meridian serve", err)
	}
}
