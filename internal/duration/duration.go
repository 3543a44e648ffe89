// Package duration parses the one syntax for durations that Meridian accepts in flags, requests
// and files.
package duration

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// Parse is like [time.ParseDuration], but also accepts a leading number of days, as in 30d, 1.5d or
// 7d12h. A day is 24 hours.
func Parse(text string) (time.Duration, error) {
	errInvalid := fmt.Errorf("%.80q is not a duration such as 500ms, 10s, 2m or 7d", text)
	days, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		d, err := time.ParseDuration(text)
		if err != nil {
			return 0, errInvalid
		}
		return d, nil
	}
	days, negative := strings.CutPrefix(days, "-")
	if strings.Trim(days, "0123456789.") != "" || strings.ContainsAny(rest, "+-") {
		return 0, errInvalid
	}
	// time.ParseDuration has no unit for days, so parse the number as hours and scale it.
	daysAsHours, err := time.ParseDuration(days + "h")
	if err != nil || daysAsHours > math.MaxInt64/24 {
		return 0, errInvalid
	}
	d := 24 * daysAsHours
	if rest != "" {
		more, err := time.ParseDuration(rest)
		if err != nil || more > math.MaxInt64-d {
			return 0, errInvalid
		}
		d += more
	}
	if negative {
		return -d, nil
	}
	return d, nil
}
