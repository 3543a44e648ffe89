package gateway

import "time"

// ProbeSeldom lets the interval between readiness probes double without limit. Call it before Run.
func (g *Gateway) ProbeSeldom() { g.timing.probeInterval, g.timing.idleAfter = time.Hour, time.Hour }
