package view

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// Values of Row.Kind: whether a key property is replicated across Regions or local to each.
const (
	Shared      = "shared, must agree"
	Independent = "independent, may differ"
)

// Row holds one property's value in each of the compared key states.
type Row struct {
	Name   string   `json:"name"`
	Kind   string   `json:"kind"`
	Values []string `json:"values"` // one per state; empty if the property is unset
	Differ bool     `json:"differ"`
}

// Comparison shows several states of one key side by side.
type Comparison struct {
	KeyID      string              `json:"keyId"`
	Heads      []string            `json:"heads"` // column heading for each state
	States     []adminapi.KeyState `json:"states"`
	Rows       []Row               `json:"rows"`
	Lacking    []string            `json:"lacking"`    // one message per Region that lacks the key, with the reason
	Behind     []string            `json:"behind"`     // one message per Region whose key record is out of date
	Violations []string            `json:"violations"` // shared properties that differ at the same record version
}

// CompareRegions compares a key's state across Regions. It expects one state per Region.
func CompareRegions(states []adminapi.KeyState) Comparison {
	c := compare(states, false, func(s *adminapi.KeyState) string { return s.Region })
	c.analyze()
	return c
}

// ComparePast compares a key's state at two points in one Region's history.
func ComparePast(before, after adminapi.KeyState) Comparison {
	return compare([]adminapi.KeyState{before, after}, true, func(s *adminapi.KeyState) string {
		return fmt.Sprintf("%s seq %d", s.Region, s.Seq)
	})
}

// compare builds a table of one key's states, with a column per state and a row for each property that
// is set in any of them. States in which the key does not exist count as differences only if
// compareMissing is set.
func compare(states []adminapi.KeyState, compareMissing bool, heading func(*adminapi.KeyState) string) Comparison {
	// The lists of problems start empty rather than nil, so that JSON shows them as [].
	c := Comparison{States: states, Lacking: []string{}, Behind: []string{}, Violations: []string{}}
	for i := range states {
		c.KeyID = states[i].KeyID
		c.Heads = append(c.Heads, heading(&states[i]))
	}
	for _, p := range properties() {
		if p.onlyIf != nil && !slices.ContainsFunc(states, p.onlyIf) {
			continue
		}
		row := Row{Name: p.name, Kind: Independent}
		if p.shared != nil { // the property is replicated across Regions
			row.Kind = Shared
		}
		var compared []string
		for i := range states {
			value := ""
			hasKey := states[i].Known && (p.shared == nil || compareMissing || !isOutdatedTombstone(states, i))
			if hasKey {
				value = p.value(&states[i])
			}
			if hasKey || compareMissing {
				compared = append(compared, value)
			}
			row.Values = append(row.Values, value)
		}
		row.Differ = len(slices.Compact(compared)) > 1 // equal values collapse into one
		if slices.ContainsFunc(row.Values, func(value string) bool { return value != "" }) {
			c.Rows = append(c.Rows, row)
		}
	}
	return c
}

// isOutdatedTombstone reports whether states[i] is of a deleted key, and another has a newer key record. A deleted
// replica receives no updates, so its record need not agree.
func isOutdatedTombstone(states []adminapi.KeyState, i int) bool {
	isNewer := func(s adminapi.KeyState) bool {
		return s.Known && timeline.Older(states[i].Shared.Version, s.Shared.Version)
	}
	return states[i].Own.State == "Deleted" && slices.ContainsFunc(states, isNewer)
}

// analyze compares the key's per-Region states. It lists the Regions that do not have the key in
// c.Lacking, and those with an old version of its replicated state in c.Behind. Regions that disagree
// at the same version go into c.Violations.
func (c *Comparison) analyze() {
	var newest *adminapi.KeyState
	anyLive := false // some Region has the key and has not deleted it
	for i := range c.States {
		s := &c.States[i]
		anyLive = anyLive || live(s)
		if s.Known && (newest == nil || timeline.Older(newest.Shared.Version, s.Shared.Version)) {
			newest = s
		}
	}
	if newest == nil {
		return
	}
	lags := KeyLagsOf(c.States)
	for i := range c.States {
		s := &c.States[i]
		if !s.Known {
			c.Lacking = append(c.Lacking, missingReason(s.Region, newest))
			continue
		}
		if s.Own.State == "Deleted" && anyLive { // a key that is deleted everywhere is no difference
			c.Lacking = append(c.Lacking, s.Region+" does not have the key: it was deleted in that Region")
		}
		if l := lags.missingRecord(s.Region); l != nil {
			c.Behind = append(c.Behind, fmt.Sprintf("%s is behind %s: it has version %s, and the newest is %s",
				l.To, l.From, l.Received, l.Newest))
		}
		for j := range i {
			c.checkAgreement(&c.States[j], s)
		}
	}
}

// missingReason explains why region does not have a key, given the key's newest state elsewhere.
func missingReason(region string, newestState *adminapi.KeyState) string {
	switch {
	case !newestState.Shared.MultiRegion:
		return fmt.Sprintf("%s does not have the key: it is a single-Region key in %s", region, newestState.Region)
	case listed(newestState.Shared, region):
		return fmt.Sprintf("%s does not have the key yet: its replica is being created", region)
	}
	return fmt.Sprintf("%s does not have the key: it was not replicated to that Region", region)
}

// checkAgreement records a violation for each shared property that differs between two states with
// the same record version.
func (c *Comparison) checkAgreement(a, b *adminapi.KeyState) {
	if !a.Known || a.Shared.Version != b.Shared.Version {
		return
	}
	for _, p := range properties() {
		if p.shared != nil && p.value(a) != p.value(b) {
			c.Violations = append(c.Violations, fmt.Sprintf("%s and %s both have version %s, but differ in %s",
				a.Region, b.Region, a.Shared.Version, p.name))
		}
	}
}

// Text renders the output of `meridian describe` and `meridian diff`: a table with one section for
// replicated properties and one for Region-local ones, followed by any problems. If onlyDiffs is set, it
// omits the properties that are equal in all states.
func (c *Comparison) Text(onlyDiffs bool) string {
	var b strings.Builder
	statesWithKey := 0
	for _, s := range c.States {
		if s.Known {
			statesWithKey++
		}
	}
	nothingToCompare := statesWithKey == 1 && len(c.Lacking) > 0 // only one Region has the key
	fmt.Fprintf(&b, "key %s\n", c.KeyID)
	table := []Row{{Name: "", Values: c.Heads}, {Name: "as of", Values: c.positions()}}
	for _, kind := range []string{Shared, Independent} {
		if nothingToCompare && onlyDiffs {
			continue
		}
		heading := kind
		if !nothingToCompare {
			heading += c.count(kind) // how many of the section's properties differ
		}
		table = append(table, Row{Name: heading})
		for _, r := range c.Rows {
			if r.Kind == kind && (r.Differ || !onlyDiffs) {
				table = append(table, c.forText(r))
			}
		}
	}
	writeColumns(&b, table)
	for _, text := range slices.Concat(c.Lacking, c.Behind) {
		fmt.Fprintf(&b, "%s\n", text)
	}
	for _, text := range c.Violations {
		fmt.Fprintf(&b, "VIOLATION: %s\n", text)
	}
	return b.String()
}

// forText returns r with its display label and with user text escaped. It rereads the values from
// the key states, because r.Values uses newlines both inside a value and as the separator between
// values.
func (c *Comparison) forText(r Row) Row {
	for _, p := range properties() {
		if p.name != r.Name {
			continue
		}
		r.Name = cmp.Or(p.label, p.name)
		if p.user == nil && p.sharedText == nil {
			break
		}
		r.Values = slices.Clone(r.Values)
		for i := range c.States {
			switch s := &c.States[i]; {
			case r.Values[i] == "":
			case p.sharedText != nil:
				r.Values[i] = p.sharedText(s.Shared)
			default:
				r.Values[i] = lines(p.user(s.Own), escape.Line)
			}
		}
	}
	return r
}

func (c *Comparison) count(kind string) string {
	if n := c.Differing(kind); n > 0 {
		return fmt.Sprintf(" — %d differ", n)
	}
	if slices.ContainsFunc(c.States, func(s adminapi.KeyState) bool { return !s.Known }) {
		return " — no difference among the Regions that have the key"
	}
	return " — no difference"
}

func (c *Comparison) positions() (list []string) {
	for _, s := range c.States {
		text := fmt.Sprintf("seq %d", s.Seq)
		if _, at, ok := strings.Cut(s.Time, "T"); ok {
			text += ", " + strings.TrimSuffix(at, "Z")
		}
		if !s.Known {
			text += "\nkey not found"
		}
		list = append(list, text)
	}
	return list
}

// Differing counts the properties of the given kind whose values differ.
func (c *Comparison) Differing(kind string) (n int) {
	for _, r := range c.Rows {
		if r.Kind == kind && r.Differ {
			n++
		}
	}
	return n
}
