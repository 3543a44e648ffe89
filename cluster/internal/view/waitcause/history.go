package waitcause

import (
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
)

// pauseLead allows for the time between the record of a pause and its signal.
const pauseLead = time.Second

// Since completes w from the fault history, for a command that began at start. If ok is false, the command is
// merely busy, and the caller need not fetch a status.
func (w Wait) Since(start time.Time, h faultlog.History) (_ Wait, ok bool) {
	foundFault := false // in place before the command
	addedFault := false
	w.pausedMidway = nil
	for _, e := range h.Entries {
		if e.IsAction() || e.Kind == faultlog.Lag {
			continue
		}
		if e.Begin.After(start) {
			addedFault = true
		} else if e.Active() {
			foundFault = true
		}
		if e.Kind == faultlog.Paused && e.Active() && e.Begin.After(start.Add(-pauseLead)) {
			w.pausedMidway = append(w.pausedMidway, e.A)
		}
	}

	if w.Injects { // from its first fault on, the waits are part of its experiment
		return w, foundFault && !addedFault
	}
	return w, w.Goal != Query || len(w.pausedMidway) > 0
}
