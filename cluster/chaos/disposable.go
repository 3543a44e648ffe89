package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/region/layout"
)

// This file makes a run of minutes meet Raft snapshots and deleted keys. It applies only to a cluster that the command
// line has declared disposable: it is temporary, and holds nobody's keys.

// LongerAdvances compares the generated clock advances of such a run with those of its printed schedule.
const LongerAdvances = "ten days longer than the schedule says, so that keys are deleted"

// A DisposableRun describes the only run that a disposable cluster serves.
type DisposableRun struct {
	Seed uint64
	For  time.Duration
}

// usualLogEvery is the distance between the seeds whose nodes keep the usual Raft log. Only those test how a node
// catches up from many entries.
const usualLogEvery = 8

// extraAdvance is added to a generated clock advance. It exceeds the seven days that the workload's deletions wait.
const extraAdvance = 10 * 24 * time.Hour

// maxStepping is how long such an advance goes from one due date to the next, before it jumps the rest. Each step waits
// for replication, so under faults or lag the advance could take minutes, and still not reach the first deletion.
const maxStepping = 10 * time.Second

// shortenLog gives the new cluster in dir a short Raft log, if it has a disposable run whose seed calls for one.
//
// A node that has installed a snapshot needs the entries that were written meanwhile, or else it starts over. Snapshots
// grow throughout a run, so a longer run keeps more entries.
func shortenLog(dir string, run *DisposableRun) error {
	const entriesPerDefaultRun = 16
	if run == nil || run.Seed%usualLogEvery == 0 {
		return nil
	}
	return layout.MarkShortLog(dir, entriesPerDefaultRun*uint64(max(run.For/DefaultFor, 1)))
}

// withLongAdvances returns a copy of s whose clock advances are longer by extraAdvance.
func (s Schedule) withLongAdvances() Schedule {
	s = slices.Clone(s)
	for i := range s {
		if s[i].Kind == Clock {
			s[i].By += extraAdvance
		}
	}
	return s
}

// advanceFar is like stepClock, but moves the clock by all of d within about maxStepping.
func (inj *injector) advanceFar(ctx context.Context, d time.Duration) error {
	target := inj.c.File.ClockOffsetSeconds + int64(d/time.Second)
	ctx, cancel := context.WithTimeout(ctx, maxStepping)
	defer cancel()
	err := inj.stepClock(ctx, d)
	if ctx.Err() == nil || !errors.Is(err, operate.ErrUnknown) {
		return err
	}

	// The history of faults now has a failed advance by d, so the checkers expect it to take effect at any time.
	if err := raiseClockOffset(inj.c.Dir, target); err != nil {
		return err
	}
	const format = "%w: work was still pending after %s, so the clock jumps the rest"
	return fmt.Errorf(format, operate.ErrUnknown, maxStepping)
}

// raiseClockOffset stores an offset of Region time. The supervisor applies it, as for a Region that missed an advance.
func raiseClockOffset(dir layout.Dir, seconds int64) error {
	unlock, err := dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	file, err := layout.ReadCluster(dir)
	if err != nil {
		return err
	}
	file.ClockOffsetSeconds = max(file.ClockOffsetSeconds, seconds)
	return layout.WriteCluster(dir, file)
}
