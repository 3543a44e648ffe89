package scenario

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
)

// injectedFaults is the runner's memory of the scenario's own faults, on which the notes of its answers depend.
type injectedFaults struct {
	occurred bool // a step has injected a fault
	marked   bool // the transcript says that answers follow a fault

	// until has the time at which each class of fault ends. A step that ends one fault counts for its whole class, so
	// an answer may repeat what is pending, but never hides it after the faults.
	until        [faultClasses]time.Duration
	namedPending bool // an answer has named pending replication during the current fault
}

// The classes of faults that can delay replication, by the steps that end them.
const (
	networkFaults    = iota
	regionPartitions // the network faults that cut whole Regions apart
	processFaults
	syncFaults
	lagFaults
	faultClasses
)

// note takes the action of a step that has succeeded at the time now.
func (f *injectedFaults) note(a action, now time.Duration) {
	switch a := a.(type) {
	case *faultAction:
		f.beginOnLink(a.fault, now)
	case *isolateAction:
		for _, link := range a.faults {
			f.beginOnLink(link, now)
		}
	case *healAction:
		f.until[networkFaults] = 0
		f.until[regionPartitions] = 0
	case *processAction:
		f.set(processFaults, now, a.act == world.Kill || a.act == world.Stop || a.act == world.Pause)
		f.occurred = f.occurred || a.act == world.Restart
	case *syncAction:
		f.set(syncFaults, now, a.pause)
	case *lagAction: // a whole profile stands for normal operation
		f.set(lagFaults, now, a.Preset == nil && a.Latency > 0)
	case *flapAction, *wipeAction, *loseResponseAction, *fenceAction, *promoteAction:
		f.occurred = true
	case *proxyAction:
		f.occurred = f.occurred || a.isFault
	case *pollAction:
		if _, converged := a.condition.(convergedCondition); converged {
			f.namedPending = false // whatever is pending next is news
		}
	}
}

// beginOnLink notes a network fault.
func (f *injectedFaults) beginOnLink(link world.Fault, now time.Duration) {
	f.begin(networkFaults, now, link.For)
	namesNode := strings.Contains(link.From+link.To, "/")
	if link.Kind == world.Partition && !namesNode {
		f.begin(regionPartitions, now, link.For)
	}
}

// set begins or ends a lasting fault.
func (f *injectedFaults) set(class int, now time.Duration, active bool) {
	if active {
		f.begin(class, now, 0)
	} else {
		f.until[class] = 0
	}
}

// begin notes a fault that expires after d, or never if d is 0.
func (f *injectedFaults) begin(class int, now, d time.Duration) {
	end := now + d
	if d == 0 {
		end = math.MaxInt64
	}
	f.occurred = true
	f.namedPending = false
	f.until[class] = max(f.until[class], end)
}

// shouldNamePending reports whether an answer should name its pending replication. During a fault, only the first does.
func (f *injectedFaults) shouldNamePending(now time.Duration) bool {
	if now >= slices.Max(f.until[:]) {
		return true
	}
	isFirst := !f.namedPending
	f.namedPending = true
	return isFirst
}
