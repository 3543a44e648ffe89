package protocol

import (
	"github.com/meridian-kms/meridian/keyengine/family"
)

// Judge is the former name of [Checker].
//
// Deprecated: Use [Checker].
type Judge = Checker

// Reborn is the former name of [Checker.Restored].
//
// Deprecated: Use [Checker.Restored].
func (c *Checker) Reborn(region string, kept *family.MemberState, peers []string, alone bool) {
	c.Restored(region, kept, peers, alone)
}

// Unsettled is the former name of [Checker.LivenessViolations].
//
// Deprecated: Use [Checker.LivenessViolations].
func (c *Checker) Unsettled() []Finding {
	return c.LivenessViolations()
}

// Take is the former name of [Auditor.AddRecord].
//
// Deprecated: Use [Auditor.AddRecord].
func (a *Auditor) Take(name string, seq uint64, stored []byte) error {
	return a.AddRecord(name, seq, stored)
}
