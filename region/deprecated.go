package region

import (
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// NewStill is the former name of [NewManual].
//
// Deprecated: Use [NewManual].
func NewStill(c Config, retryWait func() bool) Manual {
	return NewManual(c, retryWait)
}

// Reading is the former name of [ClockStatus].
//
// Deprecated: Use [ClockStatus].
type Reading = ClockStatus

// Nearly is the former name of [NearMiss].
//
// Deprecated: Use [NearMiss].
type Nearly = NearMiss

// Explained is the former name of [NewExplanation].
//
// Deprecated: Use [NewExplanation].
func Explained(j keyengine.AuthDecision) Explanation {
	return NewExplanation(j)
}

// Question is the former name of [AccessQuery].
//
// Deprecated: Use [AccessQuery].
type Question = AccessQuery

// Undestroyed is the former name of [ShredBacklog].
//
// Deprecated: Use [ShredBacklog].
type Undestroyed = ShredBacklog

// Undestroyed is the former name of [Region.ShredBacklog].
//
// Deprecated: Use [Region.ShredBacklog].
func (r *Region) Undestroyed() *ShredBacklog {
	return r.ShredBacklog()
}

// DestroyedTo is the former name of [Region.ShreddedSeq].
//
// Deprecated: Use [Region.ShreddedSeq].
func (r *Region) DestroyedTo() uint64 {
	return r.ShreddedSeq()
}

// Why is the former name of [Region.ExplainAccess].
//
// Deprecated: Use [Region.ExplainAccess].
func (r *Region) Why(v *keyengine.View, now int64, q AccessQuery) (Explanation, error) {
	return r.ExplainAccess(v, now, q)
}

// KeyNamed is the former name of [Region.ResolveKey].
//
// Deprecated: Use [Region.ResolveKey].
func (r *Region) KeyNamed(account string, id string) (arn.Key, bool) {
	return r.ResolveKey(account, id)
}

// Changed is the former name of [Region.OnApply].
//
// Deprecated: Use [Region.OnApply].
func (r *Region) Changed(keys [][]byte, erased []uint64, at int64, all bool) {
	r.OnApply(keys, erased, at, all)
}

// Due is the former name of [Manual.RunDue].
//
// Deprecated: Use [Manual.RunDue].
func (m Manual) Due(ctx context.Context) {
	m.RunDue(ctx)
}

// Report is the former name of [Manual.FlushUsage].
//
// Deprecated: Use [Manual.FlushUsage].
func (m Manual) Report(ctx context.Context) {
	m.FlushUsage(ctx)
}

// Serves is the former name of [Region.CheckServing].
//
// Deprecated: Use [Region.CheckServing].
func (r *Region) Serves(ctx context.Context, call *kmsapi.Call) error {
	return r.CheckServing(ctx, call)
}

// Sample sets the clock to the lower median of a quorum's readings. It sorts readings in place.
//
// Deprecated: A [Region] corrects its own clock.
func (c *Clock) Sample(readings []int64) {
	slices.Sort(readings)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base = time.UnixMilli(readings[(len(readings)-1)/2])
	c.sampled = c.wall()
}
