package scenario

import (
	"fmt"
	"strings"
	"time"
)

// parseDuration parses a positive Go duration or a number of days, such as "90s" or "30d".
func parseDuration(s string) (time.Duration, error) {
	days, ok := strings.CutSuffix(s, "d")
	unit := s
	if ok {
		unit = days + "h"
	}
	d, err := time.ParseDuration(unit)
	if ok && d > 0 && d <= maxDuration { // larger values could overflow
		d *= 24
	}
	if err != nil || d <= 0 || d > maxDuration {
		return 0, fmt.Errorf("invalid duration %q: use a positive value of up to 20 years, such as 500ms, 90s, 2h or 30d", s)
	}
	return d, nil
}

// maxDuration is the longest duration allowed in a scenario.
const maxDuration = 20 * 365 * 24 * time.Hour
