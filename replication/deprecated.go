package replication

import (
	"time"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// Pre is the former name of [ConsentRequest].
//
// Deprecated: Use [ConsentRequest].
type Pre = ConsentRequest

// PreBody is the former name of [ConsentBody].
//
// Deprecated: Use [ConsentBody].
type PreBody = ConsentBody

// PreOperation is the former name of [ConsentOperation].
//
// Deprecated: Use [ConsentOperation].
type PreOperation = ConsentOperation

// Asks is the former name of [ConsentNeeded].
//
// Deprecated: Use [ConsentNeeded].
func Asks(region string, l *family.MemberState, r *family.Record) (ConsentRequest, bool) {
	return ConsentNeeded(region, l, r)
}

// AskBody is the former name of [RecoveryQueryBody].
//
// Deprecated: Use [RecoveryQueryBody].
type AskBody = RecoveryQueryBody

// Calendar is the former name of [LagSchedule].
//
// Deprecated: Use [LagSchedule].
type Calendar = LagSchedule

// Caused is the former name of [Relay.LinkTrace].
//
// Deprecated: Use [Relay.LinkTrace].
func (r *Relay) Caused(parent string, keyIDs ...string) {
	r.LinkTrace(parent, keyIDs...)
}

// Now is the former name of [LiveSettings.Current].
//
// Deprecated: Use [LiveSettings.Current].
func (s *LiveSettings) Now() Settings {
	return s.Current()
}

// Handoff is the former name of [LiveSettings.HandoffTimeout].
//
// Deprecated: Use [LiveSettings.HandoffTimeout].
func (s *LiveSettings) Handoff(usual time.Duration) time.Duration {
	return s.HandoffTimeout(usual)
}

// ErrNoAnswer is the former name of [ErrNoResponse].
//
// Deprecated: Use [ErrNoResponse].
var ErrNoAnswer = ErrNoResponse
