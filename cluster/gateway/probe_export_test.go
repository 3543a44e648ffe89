package gateway

import "time"

// ProbeSeldom lets the interval between readiness probes double without limit. Call it before Run.
func (d *Door) ProbeSeldom() { d.timing.probeInterval, d.timing.idleAfter = time.Hour, time.Hour }
