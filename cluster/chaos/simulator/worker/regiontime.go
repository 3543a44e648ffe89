package main

import (
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/check/clients"
)

// checkRegionTime is the checker "time": no event is dated after the true time plus the scheduled clock advances, so
// no wrong clock has made a deletion or an expiry early. An event may be dated earlier, because of two clocks that
// agree, the leader may take the slower. The faults' times count from began.
func checkRegionTime(events []event, faults []chaos.Applied, began time.Time) clients.Verdict {
	v := clients.Verdict{Checker: "time", Unit: "events"}
	for _, e := range events {
		dated, err := time.Parse(time.RFC3339, e.Time)
		if err != nil {
			v.Undecided = err.Error()
			return v
		}
		v.Checked++
		applied := e.at.Sub(began)
		if ahead := dated.Sub(e.at) - advancedBy(faults, applied); ahead > 0 {
			v.Violation = fmt.Sprintf("log record %d of %s, applied at %.3f s, is dated %s in the future",
				e.Seq, e.Region, applied.Seconds(), ahead)
			return v
		}
	}
	return v
}

// advancedBy returns the sum of the clock advances that had begun at the given time.
func advancedBy(faults []chaos.Applied, at time.Duration) (sum time.Duration) {
	for _, a := range faults {
		begun := time.Duration(a.Begin).Truncate(time.Millisecond) // a recording's clock runs slightly ahead
		if a.Fault.Kind == chaos.Clock && begun <= at {
			sum += a.Fault.By
		}
	}
	return sum
}
