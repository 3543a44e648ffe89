package console

import (
	"context"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/peer/network/memnet"
)

// startRecorder is a process.NodeRunner that records which nodes it is asked to start.
type startRecorder struct{ started []string }

func (r *startRecorder) StartNode(_ context.Context, name string) error {
	r.started = append(r.started, name)
	return nil
}

func (r *startRecorder) EndNode(context.Context, string, bool) error { return nil }

// playFaults returns a console whose lesson has injected a partition, killed a node, and waits for the viewer.
func playFaults(t *testing.T) (*console, *client.Client, *startRecorder) {
	_, cluster := newConsole(t)
	runner := new(startRecorder)
	program := process.Program{Runner: runner, Network: memnet.New().Host()}
	c := New(t.Context(), cluster.Dir, program).(*console)
	s, err := scenario.Parse("faults", "title Faults\nregions us-east-1 eu-west-1\npartition us-east-1 eu-west-1\nkill us-east-1/1\nheal\n")
	if err != nil {
		t.Fatal(err)
	}
	lc, err := c.open()
	if err != nil {
		t.Fatal(err)
	}
	backend := func() (world.Backend, error) { return lc.(*liveCluster).Backend, nil } // OpenBackend needs running nodes
	if err := c.page.Lessons.Play(c.ctx, s, backend); err != nil {
		t.Fatal(err)
	}
	c.page.Lessons.Next(1)
	time.Sleep(time.Minute)
	if faults, err := cluster.Faults(); err != nil || len(faults) != 1 || len(c.page.Lessons.State().Steps) != 2 {
		t.Fatalf("faults %v, %v in lesson %+v", faults, err, c.page.Lessons.State())
	}
	return c, cluster, runner
}

func TestCloseEndsLessonWithoutStartingNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, cluster, runner := playFaults(t)
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		if faults, err := cluster.Faults(); err != nil || len(faults) > 0 {
			t.Errorf("active faults: %v, %v", faults, err)
		}
		if len(runner.started) > 0 {
			t.Errorf("started %v during shutdown", runner.started)
		}
		if w := serve(c, request("POST", host, Path+"act", partitionAction, CSRFHeader, "1")); w.Code != http.StatusConflict {
			t.Errorf("action after Close: %d %s", w.Code, w.Body)
		}
	})
}

func TestLeavingLessonStartsItsNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, runner := playFaults(t)
		c.page.Lessons.Leave()
		if want := []string{"us-east-1/1"}; !slices.Equal(runner.started, want) {
			t.Errorf("started %v, want %v", runner.started, want)
		}
	})
}
