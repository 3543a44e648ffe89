package client_test

import (
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
)

// TestParsePointAcceptsPrintedTimes checks that times copied from `meridian events`, which omits
// the date on most lines, can be parsed.
func TestParsePointAcceptsPrintedTimes(t *testing.T) {
	now := time.Date(2028, 3, 1, 14, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"13:08:13": "2028-03-01T13:08:13Z", "13:08:13.447": "2028-03-01T13:08:13.447Z", "23:59:59": "2028-02-29T23:59:59Z",
		"2026-01-31 12:00:00.5": "2026-01-31T12:00:00.5Z", "2026-01-31T12:00:00+01:00": "2026-01-31T11:00:00Z",
	} {
		p, err := client.ParsePoint(text, now)
		if got := time.UnixMilli(p.AtMillis).UTC().Format(time.RFC3339Nano); err != nil || got != want {
			t.Errorf("ParsePoint(%s) = %s, %v; want %s", text, got, err, want)
		}
	}
}
