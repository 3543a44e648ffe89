package view

import (
	"github.com/meridian-kms/meridian/cluster/judge/protocol"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/control"
)

// Mending is the former name of [Status.RepairCommands].
//
// Deprecated: Use [Status.RepairCommands].
func (s *Status) Mending() []string {
	return s.RepairCommands()
}

// Untold is the former name of [PendingText].
//
// Deprecated: Use [PendingText].
func Untold(from string, to string, keys int) string {
	return PendingText(from, to, keys)
}

// Answer is the former name of [Advice.Detail].
//
// Deprecated: Use [Advice.Detail].
func (a *Advice) Answer(program string) string {
	return a.Detail(program)
}

// Regions is the former name of [CompareRegions].
//
// Deprecated: Use [CompareRegions].
func Regions(states []control.KeyState) Comparison {
	return CompareRegions(states)
}

// Past is the former name of [ComparePast].
//
// Deprecated: Use [ComparePast].
func Past(before control.KeyState, after control.KeyState) Comparison {
	return ComparePast(before, after)
}

// Call is the former name of [AuditLine].
//
// Deprecated: Use [AuditLine].
func Call(r *audit.Record) string {
	return AuditLine(r)
}

// Span is the former name of [FormatSeconds].
//
// Deprecated: Use [FormatSeconds].
func Span(seconds int64) string {
	return FormatSeconds(seconds)
}

// FellDue is the former name of [DueEvent].
//
// Deprecated: Use [DueEvent].
type FellDue = DueEvent

// Due is the former name of [DueEventOf].
//
// Deprecated: Use [DueEventOf].
func Due(e control.Event) (DueEvent, bool) {
	return DueEventOf(e)
}

// Inspected is the former name of [InspectionSummary].
//
// Deprecated: Use [InspectionSummary].
func Inspected(r *protocol.Report) string {
	return InspectionSummary(r)
}

// NoExports is the former name of [FailureExports].
//
// Deprecated: Use [FailureExports].
func NoExports() string {
	return FailureExports()
}
