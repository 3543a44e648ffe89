package modelcheck

import (
	"fmt"
	"slices"
	"strings"
)

// This file has the steps and the checks that an exported scenario needs for a lasting fault.

// antiEntropyWait extends a scenario's wait, because a third Region passes an update on only through anti-entropy.
const antiEntropyWait = " within 3m"

// outageAt returns what the fault blocks at the end of schedule r.
func (sr *search) outageAt(r *replay) outage {
	if r.faulted {
		return sr.outage
	}
	return outage{}
}

// replayFault extends schedule r by the beginning of the fault.
func (sr *search) replayFault(r *replay) *replay {
	if sr.Fault == nil || r.faulted {
		return nil
	}
	next := r.next(costStep)
	next.faulted = true
	next.edges = []edge{{startsFault: true}}
	next.trace = sr.describe(next.edges[0])
	next.emit("%s", sr.Fault.Step)
	return next
}

// replayLostResponses returns a variant of each schedule, which ends with call i, in which the call takes effect but
// its Region stops before it responds.
func (sr *search) replayLostResponses(schedules []*replay, i int) (variants []*replay) {
	for _, p := range schedules {
		if p.edges[0].transition.to == nil { // a call that never arrives has the same result
			continue
		}
		lost := *p
		lost.cost++
		lost.edges = []edge{p.edges[0].withLostResponse()}
		lost.responses[i] = Response{Code: Unavailable}
		lost.calls[i] = Unavailable
		lost.trace = sr.describe(lost.edges[0])

		request := requestLines(sr.Calls[i], p.responses[i])
		at := slices.Index(p.lines, request[0])
		lost.lines = slices.Concat(p.lines[:at], []string{"lose the next answer"},
			requestLines(sr.Calls[i], lost.responses[i]), p.lines[at+len(request):])
		variants = append(variants, &lost)
	}
	return variants
}

// awaitDeliveries ends r's last step, which has delivered what the fault lets through, with waits for those updates.
func (sr *search) awaitDeliveries(r *replay) {
	for _, e := range r.edges {
		if e.message == nil {
			continue
		}
		wait := fmt.Sprintf("wait until %s has caught up with %s in $key",
			sr.Regions[e.message.to], sr.Regions[e.message.from])
		r.lines = append(r.lines, wait+antiEntropyWait)
	}
	r.lines = slices.Compact(r.lines)
}

// stableLines returns the scenario lines that check outcome o, and then end the fault. at has the Regions' state in o.
func (sr *search) stableLines(o *Outcome, at regions) []string {
	lines := []string{"# The Regions stay like this while the fault lasts."}
	lines = append(lines, waitLines(o.Keys, antiEntropyWait)...)
	for _, v := range o.Views {
		if v.Primary == "" {
			continue
		}
		wait := "wait until " + v.Region + " $key MultiRegionConfiguration."
		lines = append(lines,
			wait+"PrimaryKey.Region = "+v.Primary+antiEntropyWait,
			fmt.Sprintf("%sReplicaKeys.# = %d%s", wait, len(v.Replicas), antiEntropyWait))
	}

	for _, v := range sr.views(&at, o.Keys) { // the error codes of o.Views may be those of another state
		if v.Primary == "" {
			continue
		}
		rotation := "absent"
		if v.Rotating {
			rotation = "exists"
		}
		lines = append(lines, "", fmt.Sprintf("# %s accepts: %s", v.Region, v.Summary),
			"in "+v.Region+" GetKeyRotationStatus KeyId=$key", "expect OnDemandRotationStartDate "+rotation)
		lines = append(lines, v.checks...)
	}

	lines = append(lines, "", "# The fault ends.", sr.Fault.endStep(), "wait until converged"+antiEntropyWait)
	// Check the result only if it depends on no timer.
	converged := &replay{replayKey: replayKey{regions: at}}
	sr.deliverAll(converged)
	healed := sr.stable[at].healed
	if len(healed) == 1 && slices.Equal(healed[0], sr.keys(&converged.regions)) {
		lines = append(lines, waitLines(healed[0], "")...)
	}
	return lines
}

// waitLines returns the scenario lines that wait for the given state in each Region, each with the suffix within.
func waitLines(keys []Key, within string) (lines []string) {
	for _, k := range keys {
		if k.State == Silent {
			lines = append(lines, "wait until "+k.Region+" silent")
			continue
		}
		state := strings.TrimSpace(k.State + " " + k.Role)
		lines = append(lines, fmt.Sprintf("wait until %s $key is %s%s", k.Region, state, within))
		if k.State != Missing {
			lines = append(lines, fmt.Sprintf("wait until %s $key rotations %d%s", k.Region, k.Rotations, within))
		}
	}
	return lines
}
