package survival

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// An injection is a fault and the period from its injection until it was undone, relative to the
// program's first request.
type injection struct {
	chaos.Fault
	begin, end time.Duration
	err        string // why it could not be injected or undone
}

// regionsOf returns the Regions that a fault names. There are none if it applies to the whole cluster.
func regionsOf(f chaos.Fault) (regions []string) {
	for _, place := range f.Places {
		region, _, _ := strings.Cut(place, "/")
		if !slices.Contains(regions, region) {
			regions = append(regions, region)
		}
	}
	return regions
}

// impaired returns the Region whose clients a fault affects, or "" if it affects only replication.
func impaired(f chaos.Fault) string {
	regions := regionsOf(f)
	isolatesRegion := f.Kind == chaos.Isolate && f.Places[0] == regions[0]
	if len(regions) != 1 || isolatesRegion || f.Kind == chaos.MovePrimary {
		return ""
	}
	return regions[0]
}

// takesDown reports whether a fault is an outage of the Region.
func takesDown(f chaos.Fault, region string) bool {
	stopsNodes := f.Kind == chaos.Kill || f.Kind == chaos.Pause
	return (stopsNodes || f.Kind == chaos.Outage) && (f.Places[0] == region || f.Places[0] == region+"/majority")
}

// isOutage reports whether a fault takes any Region down.
func isOutage(f chaos.Fault) bool {
	region := impaired(f)
	return region != "" && takesDown(f, region)
}

// play injects each fault at start plus its offset. inject blocks until its fault is undone, and play
// returns the results of all, in order of their beginning. Canceling ctx ends the active faults and skips
// the rest.
//
// If fair is set, only one Region is impaired at a time. A fault can overrun its schedule, as when a busy
// machine is slow to restart a node, so a fault in another Region waits until the previous Region has
// really been healthy for the recovery time.
func play(
	ctx context.Context, s chaos.Schedule, start time.Time, fair bool,
	inject func(context.Context, chaos.Fault) injection,
) []injection {
	var (
		all, impairing sync.WaitGroup
		current        string // the Region whose turn it is
		mu             sync.Mutex
		done           []injection
		healthySince   time.Time // when the latest fault that impaired a Region ended
	)
	for _, f := range s {
		region := impaired(f) // "" if the fault impairs no Region
		if fair && region != "" && region != current {
			impairing.Wait()
			sleepUntil(ctx, healthySince.Add(recovery))
			current = region
		}
		sleepUntil(ctx, start.Add(f.At))
		if ctx.Err() != nil {
			break
		}
		if region != "" {
			impairing.Add(1)
		}
		all.Go(func() {
			result := inject(ctx, f)
			mu.Lock()
			defer mu.Unlock()
			if result.Kind != "" { // otherwise ctx ended before the fault began
				done = append(done, result)
			}
			if region != "" {
				healthySince = time.Now()
				impairing.Done()
			}
		})
	}
	all.Wait()
	slices.SortStableFunc(done, func(a, b injection) int { return int(a.begin - b.begin) })
	return done
}

func sleepUntil(ctx context.Context, t time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(time.Until(t)):
	}
}
