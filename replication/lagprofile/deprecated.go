package lagprofile

import (
	"time"
)

// Of is the former name of [Fixed].
//
// Deprecated: Use [Fixed].
func Of(d time.Duration) Dist {
	return Fixed(d)
}

// InsideClasses is the former name of [LocalClasses].
//
// Deprecated: Use [LocalClasses].
func InsideClasses() []Class {
	return LocalClasses()
}

// Inside is the former name of [Profile.LocalDelays].
//
// Deprecated: Use [Profile.LocalDelays].
func (p *Profile) Inside() map[Class]Dist {
	return p.LocalDelays()
}

// Handoff is the former name of [Profile.HandoffTimeout].
//
// Deprecated: Use [Profile.HandoffTimeout].
func (p *Profile) Handoff(usual time.Duration) time.Duration {
	return p.HandoffTimeout(usual)
}
