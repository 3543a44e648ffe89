package faultlog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// Kinds of fault, besides the kinds of network fault in package fault.
const (
	Request     fault.Kind = "request"     // a fault rule
	Stopped     fault.Kind = "stopped"     // a stopped or killed Region or node
	Paused      fault.Kind = "paused"      // a paused Region or node
	SyncPaused  fault.Kind = "sync-paused" // a Region whose replication is paused
	Lag         fault.Kind = "lag"         // a lag profile with delays
	Throttle    fault.Kind = "throttle"    // request quotas
	Consistency fault.Kind = "consistency" // eventual consistency
)

// Kinds of operator action. An action's entry lasts while its command runs.
const (
	Clock        fault.Kind = "clock"         // Region time was advanced
	Reset        fault.Kind = "reset"         // all data was deleted
	Restore      fault.Kind = "restore"       // the cluster was created from backups
	Recover      fault.Kind = "recover"       // the Region in A was rebuilt, and may have lost writes
	Fence        fault.Kind = "fence"         // the Region in A was declared lost
	ForcePromote fault.Kind = "force-promote" // the replica of Key in Region A was made the primary
	Membership   fault.Kind = "membership"    // the node in A was added, removed or replaced
	Identity     fault.Kind = "identity"      // the identity file was reloaded
)

// Fault describes a fault or an operator action.
type Fault struct {
	fault.Rule
	Request *rules.Rule   `json:"rule,omitempty"`      // the fault rule, for the kind request
	ID      string        `json:"id"`                  // at most one fault with this ID is active at a time
	Text    string        `json:"text"`                // a one-line description
	Regions []string      `json:"regions,omitempty"`   // the Regions affected; absent if all are
	Span    time.Duration `json:"spanNanos,omitempty"` // the clock's advance, the longest lag or the stale-read window
	Aliases bool          `json:"aliases,omitempty"`   // the lag profile delays changes to aliases
	Key     string        `json:"key,omitempty"`       // the key ID, for force-promote
	Account string        `json:"account,omitempty"`   // the account of key
	Profile string        `json:"profile,omitempty"`   // the name of the lag profile
	Delays  []string      `json:"delays,omitempty"`    // its longest delays, such as "2s between Regions"

	Base *time.Duration `json:"baseNanos,omitempty"` // the clock's offset before its advance; absent before 1.11.0
}

// IsAction reports whether f is an operator action rather than a fault.
func (f *Fault) IsAction() bool {
	switch f.Kind {
	case Clock, Reset, Restore, Recover, Fence, ForcePromote, Membership, Identity:
		return true
	}
	return false
}

// Action describes an operator action on a Region or node, or on the whole cluster if place is empty.
func Action(kind fault.Kind, place, text string) Fault {
	f := Fault{Rule: fault.Rule{Kind: kind, A: place}, Text: text}
	if place != "" {
		f.Regions = []string{layout.RegionOf(place)}
	}
	return f
}

// Network describes a network fault.
func Network(rule fault.Rule) Fault {
	return Fault{
		Rule:    rule,
		ID:      rule.ID(),
		Text:    rule.String(),
		Regions: slices.Compact([]string{layout.RegionOf(rule.A), layout.RegionOf(rule.B)}),
	}
}

// Node describes a Region or node that is Stopped or Paused. state is the word for it, such as "killed".
func Node(kind fault.Kind, name, state string) Fault {
	return Fault{
		Rule:    fault.Rule{Kind: kind, A: name},
		ID:      NodeID(kind, name),
		Text:    name + " is " + state,
		Regions: []string{layout.RegionOf(name)},
	}
}

// NodeID returns the ID of a fault of one Region or node.
func NodeID(kind fault.Kind, name string) string { return string(kind) + ":" + name }

// Rule describes a fault rule.
func Rule(rule rules.Rule) Fault {
	return Fault{
		Rule:    fault.Rule{Kind: Request},
		Request: &rule,
		ID:      rule.ID,
		Text:    fmt.Sprintf("rule %s: %v", rule.ID, rule),
		Regions: rule.Regions(),
	}
}

// Replication describes the Regions whose replication is paused, and the lag profile if it has delays.
func Replication(settings replication.Settings) (list []Fault) {
	for _, region := range settings.Paused {
		list = append(list, Fault{
			Rule:    fault.Rule{Kind: SyncPaused, A: region},
			ID:      NodeID(SyncPaused, region),
			Text:    "replication is paused in " + region,
			Regions: []string{region},
		})
	}
	longest := settings.Lag.Longest()
	for _, delay := range settings.Lag.LocalDelays() {
		longest = max(longest, delay.Longest())
	}
	if longest == 0 {
		return list
	}
	name := cmp.Or(LagName(settings.Lag.Name), "without a name")
	delays := describeDelays(&settings.Lag)
	return append(list, Fault{
		Rule:    fault.Rule{Kind: Lag},
		ID:      string(Lag),
		Text:    fmt.Sprintf("lag profile %s: delays of up to %s", name, strings.Join(delays, ", ")),
		Profile: name,
		Delays:  delays,
		Span:    longest,
		Aliases: settings.Lag.Aliases.Longest() > 0,
	})
}

// describeDelays gives the longest delay between Regions apart from those within one, which can be days longer.
func describeDelays(p *lagprofile.Profile) []string {
	var parts []string
	if p.Longest() > 0 {
		parts = append(parts, fmt.Sprintf("%v between Regions", p.Longest()))
	}
	local := p.LocalDelays()
	for _, class := range lagprofile.LocalClasses() {
		if delay, ok := local[class]; ok {
			parts = append(parts, fmt.Sprintf("%v for %s", delay.Longest(), class))
		}
	}
	return parts
}

// StaleReads describes eventual consistency with a positive window.
func StaleReads(window time.Duration) Fault {
	return Fault{
		Rule: fault.Rule{Kind: Consistency},
		ID:   string(Consistency),
		Text: fmt.Sprintf("eventual consistency: stale reads for up to %v after a change", window),
		Span: window,
	}
}
