package statedb

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestScanPacer checks in virtual time that a slow scan sleeps periodically and a fast one never
// does.
func TestScanPacer(t *testing.T) {
	const rows = 1000
	for each, pauses := range map[time.Duration]time.Duration{0: 0, 100 * time.Microsecond: rows/rowsPerClockCheck - 1} {
		synctest.Test(t, func(t *testing.T) {
			started := time.Now()
			m := scanPacer{pause: scanPause}
			for range rows {
				time.Sleep(each)
				m.row()
			}
			if paused := time.Since(started) - rows*each; paused != pauses*scanPause {
				t.Errorf("%v per row: slept %v, want %v", each, paused, pauses*scanPause)
			}
		})
	}
}
