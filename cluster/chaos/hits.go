package chaos

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/internal/wake"
)

// The gateway's request log holds 10,000 entries, which is many seconds of the fastest load.
const (
	hitsInterval = time.Second
	hitsTimeout  = 30 * time.Second
)

// A hitCopier copies the hits of fault rules on the workload from the gateway's request log to the recording.
type hitCopier struct {
	rec    *history.Recorder
	last   rules.Call // the latest entry that it has read
	missed bool
}

// marksHits reports whether a fault rule can hit the workload. In a simulation, only the schedule adds rules.
func (o *Options) marksHits() bool {
	return o.Hardware == nil || slices.ContainsFunc(o.Schedule, func(f Fault) bool { return f.spec().IsRule })
}

// markHits copies the hits until ctx is done, and once more then.
func (r *run) markHits(ctx context.Context) {
	c := hitCopier{rec: r.rec}
	api, err := controlapi.ForCluster(r.c.Client())
	for over := err != nil; !over; {
		wake.Sleep(ctx, hitsInterval)
		over = ctx.Err() != nil
		err = c.read(context.WithoutCancel(ctx), api) // after an error, the next read makes up for it
	}
	if err != nil || c.missed {
		r.rec.Mark(history.HitsMissed)
	}
}

// read asks for the last entry again. If that is gone, the log has overflowed or was cleared, or the gateway has
// restarted.
func (c *hitCopier) read(ctx context.Context, api *controlapi.Client) error {
	ctx, cancel := context.WithTimeout(ctx, hitsTimeout)
	defer cancel()
	log, err := api.Calls(ctx, rules.Filter{After: max(c.last.Seq, 1) - 1})
	if err == nil {
		c.copy(log)
	}
	return err
}

func (c *hitCopier) copy(log controlapi.Calls) {
	isEarlier := func(call rules.Call) bool { return c.rec.Time(call.Time) < 0 } // than the recording
	calls := log.Calls
	switch {
	case c.last.Seq == 0:
		c.missed = c.missed || (log.Dropped > 0 && !isEarlier(calls[0]))
	case len(calls) > 0 && calls[0].RequestID == c.last.RequestID:
		calls = calls[1:]
	default:
		c.missed = true
		c.last = rules.Call{}
	}

	for _, call := range calls {
		c.last = call
		changesResponse := call.Injected != "" && call.Injected != rules.Latency
		if changesResponse && strings.HasPrefix(call.InvocationID, LoadPrefix) && !isEarlier(call) {
			c.rec.AddHit(call.Region, history.Hit{
				Invocation: call.InvocationID,
				Effect:     string(call.Injected),
				RequestID:  call.RequestID,
				Code:       call.Error,
			})
		}
	}
}
