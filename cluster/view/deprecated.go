package view

import (
	"fmt"

	"github.com/meridian-kms/meridian/cluster/judge/protocol"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/layout"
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

// VerificationOf cross-checks the per-node results and computes the overall verdict. It may append
// to the nodes' Problems.
//
// Deprecated: Use the method Verify of package client, which also compares nodes whose logs differ in length.
func VerificationOf(nodes []NodeVerification, histories []string) Verification {
	markDivergence(nodes)
	v := Verification{OK: len(histories) == 0, Nodes: nodes, Histories: histories}
	for _, n := range nodes {
		v.OK = v.OK && n.ChainOK && len(n.Problems) == 0
	}
	return v
}

// markDivergence adds a problem to each node whose state differs from that of another node of its
// Region at the same log position.
func markDivergence(nodes []NodeVerification) {
	type position struct {
		region string
		seq    uint64
	}
	first := make(map[position]*NodeVerification)
	for i := range nodes {
		n := &nodes[i]
		if n.Damaged {
			continue
		}
		at := position{layout.RegionOf(n.Name), n.Seq}
		other, ok := first[at]
		if !ok {
			first[at] = n
			continue
		}
		if other.Stored != n.Stored || other.Chain != n.Chain {
			problem := fmt.Sprintf("at seq %d, its state differs from that of %s", n.Seq, other.Name)
			n.Problems = append(n.Problems, problem)
		}
	}
}
