package fault

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/region/layout"
)

// Kind is the type of fault that a Rule injects.
type Kind string

// The kinds of network fault.
const (
	Partition Kind = "partition" // all traffic is blocked
	Delay     Kind = "delay"     // bytes are delayed by Latency ± Jitter
	Drop      Kind = "drop"      // with probability P, a message is dropped or an RPC fails
	Duplicate Kind = "duplicate" // with probability P, a message is duplicated or an RPC fails
)

// Format is the format version of faults.json.
const Format = 1

// Limits on the size and contents of a fault table.
const (
	MaxRules   = 256
	MaxLatency = 10 * time.Minute
	maxBytes   = 1 << 20
	maxName    = 128
)

// Rule is a network fault between A and B, each a Region ("us-east-1") or a node ("us-east-1/2").
// It never affects a node's connections to itself. A OneWay rule affects only connections that A
// dialed to B, including responses. A OneWay Delay instead affects bytes flowing from A to B,
// whichever side dialed.
type Rule struct {
	Kind    Kind          `json:"kind"`
	A       string        `json:"a"`
	B       string        `json:"b"`
	OneWay  bool          `json:"oneWay,omitempty"`
	Latency time.Duration `json:"latencyNanos,omitempty"`
	Jitter  time.Duration `json:"jitterNanos,omitempty"`
	P       float64       `json:"p,omitempty"`
	Until   time.Time     `json:"until,omitzero"` // wall clock expiry; zero means until healed
	// Owner distinguishes rules of the same kind on the same link, so that they can overlap and end
	// separately. It is empty for the faults that a user injects.
	Owner string `json:"owner,omitempty"`
}

// ID identifies the rule in a table. Rules have the same ID if they have the same kind, endpoints,
// direction and owner.
func (r Rule) ID() string {
	id := fmt.Sprintf("%s:%s,%s", r.Kind, min(r.A, r.B), max(r.A, r.B))
	if r.OneWay {
		id = fmt.Sprintf("%s:%s,%s:one-way", r.Kind, r.A, r.B)
	}
	if r.Owner != "" {
		id += "@" + r.Owner
	}
	return id
}

// Table is the set of fault rules for a cluster, stored in faults.json.
type Table struct {
	Format  int    `json:"format"`  // file format version
	Version uint64 `json:"version"` // incremented on every change
	Rules   []Rule `json:"rules"`
}

// Validate checks the rule's endpoints, kind and parameters.
func (r Rule) Validate() error {
	if err := errors.Join(checkEndpoint(r.A), checkEndpoint(r.B)); err != nil {
		return err
	}
	switch r.Kind {
	case Partition:
	case Delay:
		if r.Latency <= 0 || r.Latency > MaxLatency {
			return fmt.Errorf("latency %v must be greater than 0 and at most %v", r.Latency, MaxLatency)
		}
		if r.Jitter < 0 || r.Jitter > r.Latency {
			return fmt.Errorf("jitter %v must be between 0 and the latency %v", r.Jitter, r.Latency)
		}
	case Drop, Duplicate:
		if !(r.P > 0 && r.P <= 1) {
			return fmt.Errorf("probability %v must be greater than 0 and at most 1", r.P)
		}
	default:
		return fmt.Errorf("unknown kind of fault %q", r.Kind)
	}
	return nil
}

func checkEndpoint(name string) error {
	if name == "" || len(name) > maxName || strings.Count(name, "/") > 1 {
		return fmt.Errorf("%q is not the name of a Region or a node", name)
	}
	return nil
}

// String returns a human-readable description of the rule.
func (r Rule) String() string {
	arrow := "<->"
	if r.OneWay {
		arrow = "->"
	}
	s := fmt.Sprintf("%s %s %s %s", r.Kind, r.A, arrow, r.B)
	switch r.Kind {
	case Delay:
		s += fmt.Sprintf(" latency %v", r.Latency)
		if r.Jitter > 0 {
			s += fmt.Sprintf(" jitter %v", r.Jitter)
		}
	case Drop, Duplicate:
		s += fmt.Sprintf(" p %g", r.P)
	}
	if !r.Until.IsZero() {
		s += " until " + r.Until.UTC().Format(time.RFC3339)
	}
	return s
}

// from reports whether the rule applies to traffic from src to dst.
func (r Rule) from(src, dst string) bool {
	return layout.Covers(r.A, src) && layout.Covers(r.B, dst) ||
		!r.OneWay && layout.Covers(r.A, dst) && layout.Covers(r.B, src)
}

// Validate checks the table's format version and rules.
func (t Table) Validate() error {
	if err := format.Check("fault table", t.Format, Format); err != nil {
		return err
	}
	if len(t.Rules) > MaxRules {
		return fmt.Errorf("fault table has %d rules, at most %d are allowed", len(t.Rules), MaxRules)
	}
	for i, r := range t.Rules {
		if err := r.Validate(); err != nil {
			return fmt.Errorf("fault rule %d: %w", i+1, err)
		}
	}
	return nil
}

// Live returns the rules that have not expired at now.
func (t Table) Live(now time.Time) []Rule {
	return slices.DeleteFunc(slices.Clone(t.Rules), func(r Rule) bool {
		return !r.Until.IsZero() && !now.Before(r.Until)
	})
}

// With returns the next version of the table, with r added and expired rules removed. The rule r
// replaces any rule with the same ID.
func (t Table) With(r Rule, now time.Time) Table {
	rules := slices.DeleteFunc(t.Live(now), func(other Rule) bool { return other.ID() == r.ID() })
	return Table{Format: Format, Version: t.Version + 1, Rules: append(rules, r)}
}

// Without returns the next version of the table, without the rules between a and b in either
// direction. If both are empty, it removes all rules.
func (t Table) Without(a, b string, now time.Time) Table {
	rules := slices.DeleteFunc(t.Live(now), func(r Rule) bool {
		return (a == "" && b == "") || (r.A == a && r.B == b) || (r.A == b && r.B == a)
	})
	return Table{Format: Format, Version: t.Version + 1, Rules: rules}
}

// parse decodes and validates a fault table from untrusted input.
func parse(b []byte) (Table, error) {
	var t Table
	if len(b) > maxBytes {
		return Table{}, fmt.Errorf("fault table of %d bytes is too large", len(b))
	}
	if err := json.Unmarshal(b, &t); err != nil {
		return Table{}, fmt.Errorf("fault table: %w", err)
	}
	if err := t.Validate(); err != nil {
		return Table{}, err
	}
	return t, nil
}

// Load reads a fault table from path. A missing file yields an empty table.
func Load(path string) (Table, error) {
	return layout.Load(path, maxBytes, Table{Format: Format}, parse)
}
