package bubbletest

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

// TestStopAwaitsArmedCrash calls Stop between a node's start and the write at which the node may crash.
func TestStopAwaitsArmedCrash(t *testing.T) {
	const name = "us-east-1/1"
	crashes := 0
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			dir := layout.Dir(t.TempDir())
			kmstest.OK(t, os.MkdirAll(string(dir.Node(name)), 0o700))
			machines := nodetest.NewMachines(dir, true)
			machine, err := machines.Start(name)
			kmstest.OK(t, err)

			crasher := NewCrasher(seed)
			crasher.nodeStarted(machines, machine, name)
			time.AfterFunc(crashPointTimeout/2, func() {
				for _, op := range crashPoints {
					machine.OnWrite(op)
				}
			})
			crasher.Stop()
			crashed := machine.Ended()

			time.Sleep(time.Minute)
			if !crashed && machine.Ended() {
				t.Errorf("seed %d: the node crashed after Stop had returned", seed)
			}
			crashes += crasher.Kills
		})
	}
	if crashes == 0 {
		t.Error("no seed crashed the node")
	}
}
