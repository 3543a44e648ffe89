package frontdoor

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/access/finallog"
	"github.com/meridian-kms/meridian/cluster/internal/base/recording"
)

// This file records what the Regions' logs hold of the recorded writes. What the monitor has read on the way does not
// serve, because a record may have been lost since.

// Limits on reading the Regions' logs when a recording ends.
const (
	stopLogRetry       = 3 * time.Second // outlasts an election
	shutdownLogTimeout = time.Second     // the gateway must write the last mark before it is killed
)

// recordFinalLogs reads the logs when a part of the recording ends, also for the writes of the earlier parts.
func (m *monitor) recordFinalLogs(cause string, maxBytes int64) {
	m.polling <- struct{}{} // waits for recordLogsBeforeReset
	defer func() { <-m.polling }()
	ctx := context.Background()
	options := finallog.Options{MaxBytes: maxBytes}
	if cause == recording.CauseShutdown { // the nodes are stopping too
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, shutdownLogTimeout)
		defer cancel()
	} else {
		options.Retry = stopLogRetry
	}
	finallog.Record(ctx, m.current(), m.rec, m.rec.TakeWrites(), options)
	m.faults.Write() // a recovery may have begun meanwhile
}

// recordLogsBeforeReset is like recordFinalLogs, for a recording that continues.
func (r *recorder) recordLogsBeforeReset(ctx context.Context, m *monitor) {
	m.polling <- struct{}{}
	defer func() { <-m.polling }()
	r.mu.Lock() // requests are recorded under it
	writes := m.rec.TakeWrites()
	options := finallog.Options{MaxBytes: r.config.MaxBytes}
	r.mu.Unlock()
	finallog.Record(ctx, m.current(), m.rec, writes, options)
}
