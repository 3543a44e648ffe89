package region

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Intervals and limits for reporting key usage (GetKeyLastUsage) to the leader. Every report adds a
// log record, so reports for a busy key back off exponentially, up to an hour. Close makes a final
// report, and package node recovers after a restart what that report or a crash left unreported.
const (
	minReportInterval  = 2 * time.Second
	maxReportInterval  = time.Hour
	finalReportTimeout = 500 * time.Millisecond // for the final report in Close
	reportTimeout      = 2 * time.Second        // per batch of uses
	maxBufferedKeys    = 16_384                 // uses of further keys are dropped until the next report
)

// usageBuffer holds each key's latest use that this node has not yet reported to the leader.
type usageBuffer struct {
	mu        sync.Mutex
	newest    map[keyengine.Ref]keyengine.Use
	schedules map[keyengine.Ref]reportSchedule
}

// reportSchedule is one key's backoff state for usage reports. Reports are aligned to multiples of
// the interval, so that keys with the same interval share a log record.
type reportSchedule struct {
	at       int64 // Region time of the last report
	interval int64 // milliseconds; 0 before the first report
}

func (s reportSchedule) due(now int64) bool {
	return s.interval == 0 || now/s.interval != s.at/s.interval
}

// next returns the schedule after a report at now. The interval doubles, or resets if the key has
// been idle.
func (s reportSchedule) next(now int64) reportSchedule {
	if s.interval == 0 || now-s.at > 2*maxReportInterval.Milliseconds() {
		return reportSchedule{now, minReportInterval.Milliseconds()}
	}
	return reportSchedule{now, min(2*s.interval, maxReportInterval.Milliseconds())}
}

func (b *usageBuffer) add(u keyengine.Use) {
	b.mu.Lock()
	defer b.mu.Unlock()
	known, ok := b.newest[u.Ref()]
	switch {
	case ok && known.At > u.At, !ok && len(b.newest) >= maxBufferedKeys:
		return
	case b.newest == nil:
		b.newest = map[keyengine.Ref]keyengine.Use{}
	}
	b.newest[u.Ref()] = u
}

// take removes and returns the uses that are due for reporting, or every use if all is set.
func (b *usageBuffer) take(now int64, all bool) (uses []keyengine.Use) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.schedules == nil || len(b.schedules) > maxBufferedKeys {
		b.schedules = map[keyengine.Ref]reportSchedule{}
	}
	for ref, u := range b.newest {
		if p := b.schedules[ref]; all || p.due(now) {
			uses = append(uses, u)
			delete(b.newest, ref)
			b.schedules[ref] = p.next(now)
		}
	}
	return uses
}

// requeue puts back uses that could not be reported and resets their backoff.
func (b *usageBuffer) requeue(uses []keyengine.Use) {
	for _, u := range uses {
		b.add(u)
		b.mu.Lock()
		delete(b.schedules, u.Ref())
		b.mu.Unlock()
	}
}

// recordUsage buffers a use of each key named in a successful cryptographic response. A forwarded
// response is raw JSON and is skipped, because the node that served it records the use.
func (r *Region) recordUsage(call *kmsapi.Call, operation string, out any, at int64) {
	for _, field := range [...]string{"SourceKeyId", "KeyId"} {
		key := kmsapi.Member[*string](out, field)
		if key == nil {
			continue
		}
		name, err := arn.Parse(*key)
		if err != nil {
			continue
		}
		r.usage.add(keyengine.Use{
			Account: name.Account, KeyID: name.ID, Operation: operation, At: at, RequestID: call.RequestID,
		})
	}
}

// reportUses sends due key usage, or all of it, to the leader, and requeues it on failure.
func (r *Region) reportUses(ctx context.Context, all bool) {
	due := r.usage.take(r.Now(), all)
	r.usage.requeue(r.ReportUsage(ctx, due))
}

// ReportUsage sends key uses to the leader, and returns those that the leader has not acknowledged.
func (r *Region) ReportUsage(ctx context.Context, uses []keyengine.Use) (unreported []keyengine.Use) {
	for len(uses) > 0 {
		n := min(len(uses), keyengine.MaxUses)
		if err := r.report(ctx, uses[:n]); err != nil {
			r.Logger.Debug("failed to report key usage to the leader; will retry", "keys", len(uses), "err", err)
			return uses
		}
		uses = uses[n:]
	}
	return nil
}

// UnreportedUsage returns the key uses that wait for a report. After Close, these are the uses that the
// final report did not deliver.
func (r *Region) UnreportedUsage() []keyengine.Use {
	r.usage.mu.Lock()
	defer r.usage.mu.Unlock()
	return slices.Collect(maps.Values(r.usage.newest))
}

func (r *Region) report(ctx context.Context, uses []keyengine.Use) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	l := r.Log.Leadership()
	switch {
	case l.Leader:
		return r.RecordUses(ctx, uses)
	case l.Addr == "":
		return errNoLeader
	}
	return r.Peers.ReportUses(ctx, l.Addr, uses)
}

// RecordUses implements forward.Peer. It commits a node's key usage report and must run on the
// leader. It is idempotent, so a report with an unknown outcome can be retried.
func (r *Region) RecordUses(ctx context.Context, uses []keyengine.Use) error {
	p, err := r.activeProposer()
	if err != nil {
		return err
	}
	return r.proposeInternal(ctx, p, keyengine.RecordUse{Uses: uses}, nil)
}
