package scenario_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/cluster/study/scenario/live"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestBackendsAgree runs the scenarios in testdata/backends on sim and on real nodes, both in virtual time.
func TestBackendsAgree(t *testing.T) {
	sizetest.Slow(t)
	const dir = "testdata/backends"
	files, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			t.Fatal(err)
		}
		s, err := scenario.Parse(file.Name(), string(text))
		if err != nil {
			t.Fatal(err)
		}
		t.Run(s.Name+"/sim", func(t *testing.T) {
			for seed := range uint64(6) {
				var out bytes.Buffer
				checkPassed(t, scenario.Run(t.Context(), s, simulated(t, s, seed), &out, scenario.Options{}), &out)
			}
		})
		t.Run(s.Name+"/nodes", func(t *testing.T) { checkPassesOnNodes(t, s) })
	}
}

func TestStartWaitsForExpiringPartition(t *testing.T) {
	sizetest.Slow(t)
	s, err := scenario.Parse("test", `title t
regions us-east-1
nodes 3
kill us-east-1/3
partition us-east-1/3 us-east-1 --for 20s
start us-east-1/3
check us-east-1/3 answers`)
	if err != nil {
		t.Fatal(err)
	}
	checkPassesOnNodes(t, s)
}

// checkPassesOnNodes runs a scenario as --world inprocess does, but in virtual time.
func checkPassesOnNodes(t *testing.T, s *scenario.Scenario) {
	synctest.Test(t, func(t *testing.T) {
		o := bubbletest.Options{Options: operate.Options{Nodes: s.Nodes}}
		c := bubbletest.Serve(t, o, "--regions", strings.Join(s.Regions, ","))
		var out bytes.Buffer
		checkPassed(t, runAndClose(t, s, live.Running(c.Cluster.Cluster, true), &out), &out)
	})
}
