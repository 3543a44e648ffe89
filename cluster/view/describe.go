package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/internal/escape"
	"github.com/meridian-kms/meridian/region/control"
)

// Kinds of a property.
const (
	Shared      = "shared, must agree"
	Independent = "independent, may differ"
)

// Row is one property of several states.
type Row struct {
	Name   string   `json:"name"`
	Kind   string   `json:"kind"`
	Values []string `json:"values"` // one of each state; empty: it has none
	Differ bool     `json:"differ"`
}

// Comparison is several states side by side.
type Comparison struct {
	KeyID      string             `json:"keyId"`
	Heads      []string           `json:"heads"` // what each state is of
	States     []control.KeyState `json:"states"`
	Rows       []Row              `json:"rows"`
	Lacking    []string           `json:"lacking"`    // Regions that do not know the key, though others do, and why
	Behind     []string           `json:"behind"`     // Regions whose record is older than another's
	Violations []string           `json:"violations"` // what must never differ, and does
}

// Regions compares what Regions know, each of which is there once.
func Regions(states []control.KeyState) Comparison {
	c := compare(states, false, func(s *control.KeyState) string { return s.Region })
	c.judge()
	return c
}

// Past compares two points in the past of one Region.
func Past(before, after control.KeyState) Comparison {
	return compare([]control.KeyState{before, after}, true, func(s *control.KeyState) string {
		return fmt.Sprintf("%s seq %d", s.Region, s.Seq)
	})
}

// compare makes the rows. With all, a state that does not know the key differs from one that does.
func compare(states []control.KeyState, all bool, head func(*control.KeyState) string) Comparison {
	c := Comparison{States: states, Lacking: []string{}, Behind: []string{}, Violations: []string{}}
	for i := range states {
		c.KeyID = states[i].KeyID
		c.Heads = append(c.Heads, head(&states[i]))
	}
	for _, p := range properties() {
		row, some, first := Row{Name: p.name, Kind: Independent}, false, -1
		if p.shared != nil {
			row.Kind = Shared
		}
		for i := range states {
			value := ""
			if states[i].Known {
				value = p.value(&states[i])
			}
			if states[i].Known || all {
				if first < 0 {
					first = i
				}
				row.Differ = row.Differ || value != row.value(first, value)
			}
			row.Values = append(row.Values, value)
			some = some || value != ""
		}
		if some {
			c.Rows = append(c.Rows, row)
		}
	}
	return c
}

// value is what a state that was added has, or else the given one.
func (r *Row) value(i int, or string) string {
	if i < len(r.Values) {
		return r.Values[i]
	}
	return or
}

// judge finds the Regions that lack the key or are behind, and the states that break a promise.
func (c *Comparison) judge() {
	newest := -1
	for i := range c.States {
		if s := &c.States[i]; s.Known && (newest < 0 || timeline.Older(c.States[newest].Shared.Version, s.Shared.Version)) {
			newest = i
		}
	}
	for i := range c.States {
		s := &c.States[i]
		if !s.Known {
			if newest >= 0 {
				c.Lacking = append(c.Lacking, lacks(s.Region, &c.States[newest]))
			}
			continue
		}
		if s.Own.State == "Deleted" && slices.ContainsFunc(c.States, func(other control.KeyState) bool { return live(&other) }) {
			c.Lacking = append(c.Lacking, s.Region+" lacks the key: it was deleted there")
		}
		if top := &c.States[newest]; timeline.Older(s.Shared.Version, top.Shared.Version) {
			c.Behind = append(c.Behind, fmt.Sprintf("%s is behind %s: %s before %s", s.Region, top.Region, s.Shared.Version, top.Shared.Version))
		}
		for j := range i {
			c.promise(&c.States[j], s)
		}
	}
}

// lacks says why a Region does not know a key that another knows.
func lacks(region string, top *control.KeyState) string {
	switch {
	case !top.Shared.MultiRegion:
		return fmt.Sprintf("%s lacks the key: it is a single-Region key of %s", region, top.Region)
	case listed(top.Shared, region):
		return fmt.Sprintf("%s lacks the key: it will get a replica, and does not know it yet", region)
	}
	return fmt.Sprintf("%s lacks the key: it has no replica there", region)
}

// promise checks that two states of one version agree.
func (c *Comparison) promise(a, b *control.KeyState) {
	if !a.Known || a.Shared.Version != b.Shared.Version {
		return
	}
	for _, p := range properties() {
		if p.shared != nil && p.value(a) != p.value(b) {
			c.Violations = append(c.Violations, fmt.Sprintf("%s and %s both have version %s, and differ in %s",
				a.Region, b.Region, a.Shared.Version, p.name))
		}
	}
}

// Text is what `describe` and `diff` print. With only, properties that are the same everywhere are left out.
func (c *Comparison) Text(only bool) string {
	var b strings.Builder
	known := 0
	for _, s := range c.States {
		if s.Known {
			known++
		}
	}
	fmt.Fprintf(&b, "key %s\n", c.KeyID)
	table := []Row{{Name: "", Values: c.Heads}, {Name: "as of", Values: c.moments()}}
	for _, kind := range []string{Shared, Independent} {
		if known == 1 && len(c.Lacking) > 0 { // there is nothing to compare
			if only {
				continue
			}
			table = append(table, Row{Name: kind})
		} else {
			table = append(table, Row{Name: kind + c.count(kind)})
		}
		for _, r := range c.Rows {
			if r.Kind == kind && (r.Differ || !only) {
				table = append(table, c.escaped(r))
			}
		}
	}
	columns(&b, table)
	for _, text := range slices.Concat(c.Lacking, c.Behind) {
		fmt.Fprintf(&b, "%s\n", text)
	}
	for _, text := range c.Violations {
		fmt.Fprintf(&b, "VIOLATION: %s\n", text)
	}
	return b.String()
}

// escaped returns r with user text escaped. It reads the states again because r.Values does not
// distinguish a newline inside a value from one between two values.
func (c *Comparison) escaped(r Row) Row {
	for _, p := range properties() {
		if p.name != r.Name || p.user == nil {
			continue
		}
		r.Values = make([]string, len(c.States))
		for i := range c.States {
			if s := &c.States[i]; s.Known {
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
	return " — no difference"
}

func (c *Comparison) moments() (list []string) {
	for _, s := range c.States {
		text := fmt.Sprintf("seq %d", s.Seq)
		if _, at, ok := strings.Cut(s.Time, "T"); ok {
			text += ", " + strings.TrimSuffix(at, "Z")
		}
		if !s.Known {
			text += "\nknows no such key"
		}
		list = append(list, text)
	}
	return list
}

// Differing is the number of properties of a kind that differ.
func (c *Comparison) Differing(kind string) (n int) {
	for _, r := range c.Rows {
		if r.Kind == kind && r.Differ {
			n++
		}
	}
	return n
}
