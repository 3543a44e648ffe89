package kmsapi

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// The checks below word their findings as AWS does:
//
//	1 validation error detected: Value '' at 'keyId' failed to satisfy constraint: Member must …
//
// Findings come in the model's order of members. A path is the members' names in lowerCamelCase; a
// structure in a list is <list>.<number from 1>.member, as in tags.1.member.tagKey. A list of plain
// values is one finding with the list as its value and the element's constraints in brackets. The
// value of a blob or a sensitive shape is left out ("Value at …"). Lengths of text are counted in
// Unicode code points.

const (
	// maxFindings is how many findings a message spells out; its count tells them all.
	maxFindings = 10
	// maxShown bounds, in bytes, a caller's value in a message.
	maxShown = 600
)

// constraint is what the model demands of a shape's values.
type constraint struct {
	min, max int // of the length, the size or the value; no max: 0
	source   string
	pattern  *regexp.Regexp // of source, for the whole value
	plain    *[256]bool     // bytes of which a value may have any number, so that pattern need not be asked; nil: it must be
	enum     []string       // in the order in which messages name them
	listed   []string       // what messages name in place of enum
	also     []string       // what passes beside enum
	secret   bool
	each     string // of a list: the shape of its elements
}

// violations collects findings.
type violations struct {
	count    int
	findings []string
}

// Validate checks a request against the constraints of the model; its error is a *Fault with ValidationException.
func Validate(in Input) error {
	var v violations
	if v.structure(reflect.ValueOf(in).Elem(), ""); v.count == 0 {
		return nil
	}
	plural := "s"
	if v.count == 1 {
		plural = ""
	}
	return Errorf(ValidationException, "%d validation error%s detected: %s", v.count, plural, strings.Join(v.findings, "; "))
}

// structure checks the members of a structure; at is what their paths begin with.
func (v *violations) structure(s reflect.Value, at string) {
	members := structures[s.Type()]
	for i := range members {
		m := &members[i]
		if f := s.Field(m.field); !f.IsNil() {
			v.value(reflect.Indirect(f), at+m.path, m)
		} else if m.required {
			v.add(at+m.path, "null", "Member must not be null")
		}
	}
}

// value checks a value that is there.
func (v *violations) value(f reflect.Value, at string, m *member) {
	switch f.Kind() {
	case reflect.Struct:
		v.structure(f, at+".")
	case reflect.String:
		for _, demand := range m.rule.broken(f.String()) {
			v.add(at, m.rule.show(f.String()), demand)
		}
	case reflect.Int32:
		for _, demand := range m.rule.outside(int(f.Int()), "value") {
			v.add(at, m.rule.show(strconv.FormatInt(f.Int(), 10)), demand)
		}
	case reflect.Slice:
		switch f.Type().Elem().Kind() {
		case reflect.Struct:
			for i := range f.Len() {
				v.structure(f.Index(i), at+"."+strconv.Itoa(i+1)+".member.")
			}
		case reflect.Uint8:
			for _, demand := range m.rule.outside(f.Len(), "length") {
				v.add(at, "", demand)
			}
		case reflect.String:
			v.texts(f, at, m)
		}
	}
}

// texts checks the number of a list's elements, and all of them at once.
func (v *violations) texts(list reflect.Value, at string, m *member) {
	for _, demand := range m.rule.outside(list.Len(), "length") {
		v.add(at, m.rule.showAll(list), demand)
	}
	for i := range list.Len() {
		if m.each.broken(list.Index(i).String()) != nil {
			v.add(at, m.each.showAll(list), "Member must satisfy constraint: ["+strings.Join(m.each.demands(), ", ")+"]")
			return
		}
	}
}

// add notes a finding; shown is the value with quotes, or empty.
func (v *violations) add(at, shown, demand string) {
	if v.count++; v.count > maxFindings {
		return
	}
	if shown != "" {
		shown += " "
	}
	v.findings = append(v.findings, fmt.Sprintf("Value %sat '%s' failed to satisfy constraint: %s", shown, at, demand))
}

// broken lists the demands that s does not meet, nil if it meets all.
func (c *constraint) broken(s string) []string {
	demands := c.outside(utf8.RuneCountInString(s), "length")
	if c.pattern != nil && !c.allPlain(s) && !c.pattern.MatchString(s) {
		demands = append(demands, c.patternDemand())
	}
	if c.enum != nil && !slices.Contains(c.enum, s) && !slices.Contains(c.also, s) {
		demands = append(demands, c.enumDemand())
	}
	return demands
}

// withPlainBytes enters the plain bytes of the patterns that repeat one class of characters, such as those of key ids and policies.
func withPlainBytes(rules map[string]constraint) map[string]constraint {
	oneClass := regexp.MustCompile(`^\^?(\[[^\]]+\]|\\p\{ASCII\})[+*]\$?$`)
	rules = maps.Clone(rules)
	for shape, c := range rules {
		if !oneClass.MatchString(c.source) {
			continue
		}
		c.plain = new([256]bool)
		for b := range byte(utf8.RuneSelf) {
			c.plain[b] = c.pattern.Match([]byte{b})
		}
		rules[shape] = c
	}
	return rules
}

// allPlain says whether s matches without a doubt. A regular expression takes much longer for each byte.
func (c *constraint) allPlain(s string) bool {
	if c.plain == nil {
		return false
	}
	for i := range len(s) {
		if !c.plain[s[i]] {
			return false
		}
	}
	return s != ""
}

// outside lists the bounds that n breaks; what is "length" or "value".
func (c *constraint) outside(n int, what string) []string {
	switch {
	case c.max > 0 && n > c.max:
		return []string{c.maxDemand(what)}
	case n < c.min:
		return []string{c.minDemand(what)}
	}
	return nil
}

// demands lists everything demanded of a text.
func (c *constraint) demands() []string {
	var all []string
	if c.max > 0 {
		all = append(all, c.maxDemand("length"), c.minDemand("length"))
	}
	if c.pattern != nil {
		all = append(all, c.patternDemand())
	}
	if c.enum != nil {
		all = append(all, c.enumDemand())
	}
	return all
}

func (c *constraint) maxDemand(what string) string {
	return fmt.Sprintf("Member must have %s less than or equal to %d", what, c.max)
}

func (c *constraint) minDemand(what string) string {
	return fmt.Sprintf("Member must have %s greater than or equal to %d", what, c.min)
}

func (c *constraint) patternDemand() string {
	return "Member must satisfy regular expression pattern: " + c.source
}

func (c *constraint) enumDemand() string {
	values := c.enum
	if c.listed != nil {
		values = c.listed
	}
	return "Member must satisfy enum value set: [" + strings.Join(values, ", ") + "]"
}

// show renders a value for a message, as nothing if it is secret.
func (c *constraint) show(s string) string {
	if c.secret {
		return ""
	}
	return "'" + bounded(s) + "'"
}

func (c *constraint) showAll(list reflect.Value) string {
	var all strings.Builder
	for i := range list.Len() {
		if i > 0 {
			all.WriteString(", ")
		}
		if all.WriteString(bounded(list.Index(i).String())); all.Len() > maxShown {
			break
		}
	}
	return c.show("[" + bounded(all.String()) + "]")
}

// bounded cuts s, between characters, to what a message shows.
func bounded(s string) string {
	if len(s) <= maxShown {
		return s
	}
	cut := maxShown
	for cut > 0 && !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut] + "..."
}
