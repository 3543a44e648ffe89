package chaos_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// recordWorkload returns the history of the default workload under a schedule of faults. If that is nil,
// the run generates one.
func recordWorkload(t *testing.T, length time.Duration, faults chaos.Schedule) *history.History {
	path := filepath.Join(t.TempDir(), "history")
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{})
		o := chaos.Options{Seed: 1, For: length, Schedule: faults, History: path}
		_, err := chaos.Run(t.Context(), c.Cluster.Cluster, o)
		kmstest.OK(t, err)
	})
	file, err := os.Open(path)
	kmstest.OK(t, err)
	defer file.Close()
	h, err := history.Read(file)
	kmstest.OK(t, err)
	return h
}

func TestDefaultRunIsChecked(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	h := recordWorkload(t, 10*time.Second, nil)
	if len(h.Spans()) == 0 {
		t.Error("the run had no faults")
	}
	verdicts := clients.CheckAll(h, clients.Options{})
	for _, v := range verdicts {
		if v.Result() != "ok" {
			t.Error(v)
		}
	}
	if c := verdicts[0].Coverage; 100*c.Checked < 95*c.Completed {
		t.Errorf("less than 95%% are judged: %s", clients.Summary(verdicts))
	}
}

// TestCheckersScale is a benchmark of the checkers on two histories of the default workload, one ten
// times as long as the other. It needs a testing.T to record them in virtual time.
func TestCheckersScale(t *testing.T) {
	sizetest.OnRequest(t, "")
	length := sizetest.Duration(t, 15*time.Second) // of the shorter run
	var calls, seconds, bytes [2]float64
	for i, length := range []time.Duration{length, 10 * length} {
		h := recordWorkload(t, length, chaos.Schedule{})
		runtime.GC()
		result := testing.Benchmark(func(b *testing.B) {
			for b.Loop() {
				clients.CheckAll(h, clients.Options{})
			}
		})
		calls[i] = float64(len(h.Entries))
		seconds[i] = time.Duration(result.NsPerOp()).Seconds()
		bytes[i] = float64(result.AllocedBytesPerOp())
		fmt.Printf("%.0f calls: %.3f s, %.0f MB allocated\n", calls[i], seconds[i], bytes[i]/1e6)
	}
	fmt.Printf("ratios: calls %.1f, time %.1f, memory %.1f\n",
		calls[1]/calls[0], seconds[1]/seconds[0], bytes[1]/bytes[0])
}
