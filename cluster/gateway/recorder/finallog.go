package recorder

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/recording"
)

// This file records what the Regions' logs hold of the recorded writes. What the monitor has read on the way does not
// serve, because a record may have been lost since.

// stopLogRetry is for how long the end of a recording waits for a Region's leader. It outlasts an election.
const stopLogRetry = 3 * time.Second

// recordFinalLogs reads the logs when a recording ends, also for the writes of its earlier parts.
func (m *monitor) recordFinalLogs(maxBytes int64) {
	m.polling <- struct{}{} // waits for recordLogsBeforeReset
	defer func() { <-m.polling }()
	options := recording.FinalLogOptions{Retry: stopLogRetry, MaxBytes: maxBytes}
	recording.RecordFinalLog(context.Background(), m.current(), m.rec, m.rec.TakeWrites(), options)
	m.faults.Write() // a recovery may have begun meanwhile
}

// recordLogsBeforeReset is like recordFinalLogs, for a recording that continues.
func (r *Recorder) recordLogsBeforeReset(ctx context.Context, m *monitor) {
	m.polling <- struct{}{}
	defer func() { <-m.polling }()
	r.mu.Lock() // requests are recorded under it
	writes := m.rec.TakeWrites()
	options := recording.FinalLogOptions{MaxBytes: r.config.MaxBytes}
	r.mu.Unlock()
	recording.RecordFinalLog(ctx, m.current(), m.rec, writes, options)
}
