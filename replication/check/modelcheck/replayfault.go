package modelcheck

import (
	"fmt"
	"slices"
	"strings"
)

// This file has the steps and the checks that an exported scenario needs for a lasting fault.

// antiEntropyWait extends a scenario's wait, because a third Region passes an update on only through anti-entropy.
const antiEntropyWait = " within 3m"

// outageAt returns what the fault blocks at the end of schedule p.
func (x *search) outageAt(p *replay) outage {
	if p.faulted {
		return x.outage
	}
	return outage{}
}

// replayFault extends schedule p by the beginning of the fault.
func (x *search) replayFault(p *replay) *replay {
	if x.Fault == nil || p.faulted {
		return nil
	}
	next := p.next(costStep)
	next.faulted = true
	next.edges = []edge{{startsFault: true}}
	next.trace = x.describe(next.edges[0])
	next.emit("%s", x.Fault.Step)
	return next
}

// replayLostResponses returns a variant of each schedule, which ends with call i, in which the call takes effect but
// its Region stops before it responds.
func (x *search) replayLostResponses(schedules []*replay, i int) (variants []*replay) {
	for _, p := range schedules {
		if p.edges[0].transition.to == nil { // a call that never arrives has the same result
			continue
		}
		lost := *p
		lost.cost++
		lost.edges = []edge{p.edges[0].withLostResponse()}
		lost.responses[i] = Response{Code: Unavailable}
		lost.calls[i] = Unavailable
		lost.trace = x.describe(lost.edges[0])

		request := requestLines(x.Calls[i], p.responses[i])
		at := slices.Index(p.lines, request[0])
		lost.lines = slices.Concat(p.lines[:at], []string{"lose the next answer"},
			requestLines(x.Calls[i], lost.responses[i]), p.lines[at+len(request):])
		variants = append(variants, &lost)
	}
	return variants
}

// awaitDeliveries ends p's last step, which has delivered what the fault lets through, with waits for those updates.
func (x *search) awaitDeliveries(p *replay) {
	for _, e := range p.edges {
		if e.message == nil {
			continue
		}
		wait := fmt.Sprintf("wait until %s has caught up with %s in $key",
			x.Regions[e.message.to], x.Regions[e.message.from])
		p.lines = append(p.lines, wait+antiEntropyWait)
	}
	p.lines = slices.Compact(p.lines)
}

// stableLines returns the scenario lines that check outcome o, and then end the fault. at has the Regions' state in o.
func (x *search) stableLines(o *Outcome, at regions) []string {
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

	for _, v := range x.views(&at, o.Keys) { // the error codes of o.Views may be those of another state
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

	lines = append(lines, "", "# The fault ends.", x.Fault.endStep(), "wait until converged"+antiEntropyWait)
	// Check the result only if it depends on no timer.
	converged := &replay{replayKey: replayKey{regions: at}}
	x.deliverAll(converged)
	healed := x.stable[at].healed
	if len(healed) == 1 && slices.Equal(healed[0], x.keys(&converged.regions)) {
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
