package chaos_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestRequestAndKeyFaults checks that rules and lag are active during their faults and gone afterwards,
// that primaries move, and that the checkers accept all of it.
func TestRequestAndKeyFaults(t *testing.T) {
	sizetest.Slow(t)
	t.Parallel()
	schedule, err := chaos.ParseSchedule(`
0s move-primary eu-west-1
1s outage us-east-1 mode refuse for 2s
1s throttle eu-west-1 p 0.5 for 1h
1s lag by 1s for 2s
1s delay us-east-1 eu-west-1 --latency 10ms --jitter 1ms --one-way --for 2s
1s delay us-east-1 eu-west-1 --latency 8ms --for 2s
1s meridian rule add error --operation Sign --error ServiceUnavailable --for 2s
4s rotate
`)
	kmstest.OK(t, err)
	synctest.Test(t, func(t *testing.T) {
		regions := []string{"us-east-1", "eu-west-1"}
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: regions, Nodes: 1}})
		api, err := controlapi.ForCluster(c.Client())
		kmstest.OK(t, err)
		active := func() (text string) {
			faults, err := api.Faults(t.Context())
			if err != nil {
				t.Error(err)
			}
			for _, f := range faults {
				text += f.Text + "\n"
			}
			return text
		}
		observe := func(ctx context.Context, _ *operate.Cluster) clients.Verdict {
			time.Sleep(2 * time.Second)
			wanted := []string{
				"outage (refuse) on every operation in us-east-1", "probability 0.5", "up to 1s",
				"us-east-1 -> eu-west-1 latency 10ms jitter 1ms", "us-east-1 <-> eu-west-1 latency 8ms jitter 4ms",
				"error (ServiceUnavailable) on Sign,",
			}
			for _, want := range wanted {
				if got := active(); !strings.Contains(got, want) {
					t.Errorf("%q is not among the active faults:\n%s", want, got)
				}
			}
			held, silent := c.Client().EveryKey(ctx, 0)
			for _, key := range view.KeysOf(regions, silent, held.States).Rows {
				replicated := key.Members[0] != nil && key.Members[1] != nil
				movable := replicated && key.Members[0].State == "Enabled" && key.Members[1].State == "Enabled"
				if movable && key.Primary != "eu-west-1" {
					t.Errorf("the primary of %s is in %s", key.Key, key.Primary)
				}
			}
			return clients.Verdict{}
		}
		report, err := chaos.Run(t.Context(), c.Cluster.Cluster, chaos.Options{
			For: 5 * time.Second, Clients: 1, Pace: time.Hour, Schedule: schedule, Auditors: []chaos.Auditor{observe},
		})
		kmstest.OK(t, err)
		if report.Violated() || report.InjectedCount != len(schedule) || active() != "" {
			t.Errorf("%s%+v\nstill active: %s", report, report.Faults, active())
		}
		for _, op := range report.ByOp {
			if op.Name == "RotateKeyOnDemand" && op.OK >= 5 {
				return
			}
		}
		t.Errorf("too few keys were rotated: %+v", report.ByOp)
	})
}

// A rotationCounter is a transport that counts the RotateKeyOnDemand requests.
type rotationCounter struct {
	next  http.RoundTripper
	count *atomic.Int32
}

func (c rotationCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".RotateKeyOnDemand") {
		c.count.Add(1)
	}
	return c.next.RoundTrip(r)
}

func TestTransportCarriesTheRequestsOfFaults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1}})
		var rotations atomic.Int32
		_, err := chaos.Run(t.Context(), c.Cluster.Cluster, chaos.Options{
			For:        time.Second,
			Clients:    1,
			Operations: []string{"DescribeKey"},
			Schedule:   chaos.Schedule{{Kind: chaos.Rotate}},
			Transport:  func(next http.RoundTripper) http.RoundTripper { return rotationCounter{next, &rotations} },
		})
		kmstest.OK(t, err)
		if rotations.Load() == 0 {
			t.Error("the transport carried no RotateKeyOnDemand, want those of the fault rotate")
		}
	})
}

// TestRunPrintsItsFaults includes a fault that fails: one node is too few for a rolling restart.
func TestRunPrintsItsFaults(t *testing.T) {
	t.Parallel()
	schedule, err := chaos.ParseSchedule("1s restart --rolling\n3s kill us-east-1/leader us-east-1/1 --for 1s")
	kmstest.OK(t, err)
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1}})
		var notes strings.Builder
		report, err := chaos.Run(t.Context(), c.Cluster.Cluster, chaos.Options{
			For: 10 * time.Second, Clients: 1, Pace: time.Hour, Schedule: schedule,
			Note: func(format string, args ...any) { fmt.Fprintf(&notes, format+"\n", args...) },
		})
		kmstest.OK(t, err)
		want := regexp.MustCompile(`\ds  the load begins
.*  begun: roll us-east-1
.*  failed: roll us-east-1: .*too few.*
.*  begun: kill us-east-1/leader us-east-1/1 for 1s \(us-east-1/1\)
.*  ended: kill .*
.*  the schedule is over; the load runs for another [1-6]s .*--for`)
		if !want.MatchString(notes.String()) {
			t.Errorf("the run printed:\n%s", &notes)
		}

		var page strings.Builder
		kmstest.OK(t, report.WriteHTML(&page))
		kill := regexp.MustCompile(`([\d.]+)s  begun: (kill .*)\n *([\d.]+)s  ended`).FindStringSubmatch(notes.String())
		if bar := fmt.Sprintf("%s: %s s to %s s", kill[2], kill[1], kill[3]); !strings.Contains(page.String(), bar) {
			t.Errorf("the report lacks %q, which the run printed", bar)
		}
	})
}

func TestDriverNeedsOneTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.New(t, bubbletest.Options{Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1}})
		var err error
		for _, line := range []string{"kill us-east-1/1 us-east-1", "rule add outage", "partition us-east-1 us-east-1"} {
			o := chaos.Options{Drive: func(context.Context, func(context.Context, chaos.Fault) chaos.Applied) {}}
			o.Schedule, err = chaos.ParseSchedule("1s " + line + " --for 1s")
			kmstest.OK(t, err)
			_, err = chaos.Run(t.Context(), c.Cluster.Cluster, o)
			if err == nil || !strings.Contains(err.Error(), "in the test of a program") {
				t.Errorf("%s with a driver: got %v", line, err)
			}
		}
	})
}
