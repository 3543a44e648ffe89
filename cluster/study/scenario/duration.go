package scenario

import (
	"fmt"
	"time"

	"github.com/meridian-kms/meridian/internal/duration"
)

// parseDuration parses a positive duration, such as "90s" or "30d".
func parseDuration(s string) (time.Duration, error) {
	d, err := duration.Parse(s)
	if err != nil || d <= 0 || d > maxDuration {
		return 0, fmt.Errorf(
			"invalid duration %q: use a positive value of up to 20 years, such as 500ms, 90s, 2h or 30d", s,
		)
	}
	return d, nil
}

// maxDuration is the longest duration allowed in a scenario.
const maxDuration = 20 * 365 * 24 * time.Hour
