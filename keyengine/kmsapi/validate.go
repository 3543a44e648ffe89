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

	"github.com/meridian-kms/meridian/internal/truncate"
)

// Validation errors use AWS's wording:
//
//	1 validation error detected: Value '' at 'keyId' failed to satisfy constraint: Member must …
//
// Violations are listed in the service model's field order. A path joins lowerCamelCase field
// names, and a structure in a list is <list>.<1-based index>.member, as in tags.1.member.tagKey. A
// list of scalars yields a single violation that shows the whole list, with the element constraints
// in brackets. Blobs and sensitive values are omitted ("Value at …"). String lengths are counted
// in Unicode code points.

const (
	// maxFindings limits the violations listed in an error message. The count in the message
	// includes all of them.
	maxFindings = 10
	// maxShown limits how many bytes of a client's value an error message quotes.
	maxShown = 600
)

// constraint holds the service model's validation rules for one shape.
type constraint struct {
	min, max  int // bounds on the length or value; max is 0 if unbounded
	source    string
	pattern   *regexp.Regexp // compiled from source, anchored at both ends
	plain     *[256]bool     // bytes that always match pattern, for a fast path; may be nil
	enum      []string       // valid values, in the order that error messages list them
	shownEnum []string       // if set, error messages list these values instead of enum
	alsoValid []string
	secret    bool
	each      string // for a list, the name of the element shape
}

// violations collects the constraint violations of one request.
type violations struct {
	count    int
	findings []string
}

// Validate checks a request against the service model's constraints. It fails with a
// ValidationException.
func Validate(in Input) error {
	var v violations
	v.structure(reflect.ValueOf(in).Elem(), "")
	if v.count == 0 {
		return nil
	}
	plural := "s"
	if v.count == 1 {
		plural = ""
	}
	return Errorf(ValidationException,
		"%d validation error%s detected: %s", v.count, plural, strings.Join(v.findings, "; "))
}

// structure validates each field of value. at is the prefix of the field paths in error messages.
func (v *violations) structure(value reflect.Value, at string) {
	members := structures[value.Type()]
	for i := range members {
		m := &members[i]
		if f := value.Field(m.field); !f.IsNil() {
			v.value(reflect.Indirect(f), at+m.path, m)
		} else if m.required && m.rule.secret {
			v.add(at+m.path, "", "Member must not be null")
		} else if m.required {
			v.add(at+m.path, "null", "Member must not be null")
		}
	}
}

// value checks value, a request field that is present, against the constraints in m, and adds each
// violation to v. path names the field in messages, in AWS's notation, such as tags.1.member.tagKey.
func (v *violations) value(value reflect.Value, path string, m *member) {
	switch value.Kind() {
	case reflect.Struct:
		v.structure(value, path+".")
	case reflect.String:
		for _, message := range m.rule.violatedBy(value.String()) {
			v.add(path, m.rule.show(value.String()), message)
		}
	case reflect.Int32:
		for _, message := range m.rule.checkBounds(int(value.Int()), "value") {
			v.add(path, m.rule.show(strconv.FormatInt(value.Int(), 10)), message)
		}
	case reflect.Slice:
		switch value.Type().Elem().Kind() {
		case reflect.Struct:
			for i := range value.Len() {
				v.structure(value.Index(i), path+"."+strconv.Itoa(i+1)+".member.")
			}
		case reflect.Uint8: // a blob, whose value is never shown
			for _, message := range m.rule.checkBounds(value.Len(), "length") {
				v.add(path, "", message)
			}
		case reflect.String:
			v.stringList(value, path, m)
		}
	}
}

// stringList validates the length and elements of a string list. Invalid elements produce one
// violation in total.
func (v *violations) stringList(list reflect.Value, at string, m *member) {
	for _, message := range m.rule.checkBounds(list.Len(), "length") {
		v.add(at, m.rule.showAll(list), message)
	}
	for i := range list.Len() {
		if m.each.violatedBy(list.Index(i).String()) != nil {
			constraints := strings.Join(m.each.describe(), ", ")
			v.add(at, m.each.showAll(list), "Member must satisfy constraint: ["+constraints+"]")
			return
		}
	}
}

// add records a violation. shown is the quoted value, or empty to omit the value.
func (v *violations) add(at, shown, message string) {
	v.count++
	if v.count > maxFindings {
		return
	}
	if shown != "" {
		shown += " "
	}
	v.findings = append(v.findings, fmt.Sprintf("Value %sat '%s' failed to satisfy constraint: %s", shown, at, message))
}

// violatedBy returns a message for each rule that s violates.
func (c *constraint) violatedBy(s string) []string {
	messages := c.checkBounds(utf8.RuneCountInString(s), "length")
	if c.pattern != nil && !c.allPlain(s) && !c.pattern.MatchString(s) {
		messages = append(messages, c.patternMessage())
	}
	if c.enum != nil && !slices.Contains(c.enum, s) && !slices.Contains(c.alsoValid, s) {
		messages = append(messages, c.enumMessage())
	}
	return messages
}

// withPlainBytes returns a copy of rules with a byte lookup table for each pattern that repeats a
// single character class, such as the patterns for key IDs and policies.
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

// allPlain reports whether the byte lookup table alone proves that s matches the pattern, which is
// much faster than running the regular expression.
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

// checkBounds returns a message if n is out of range. quantity is "length" or "value".
func (c *constraint) checkBounds(n int, quantity string) []string {
	switch {
	case c.max > 0 && n > c.max:
		return []string{c.maxMessage(quantity)}
	case n < c.min:
		return []string{c.minMessage(quantity)}
	}
	return nil
}

// describe returns a message for every rule of a string constraint.
func (c *constraint) describe() []string {
	var all []string
	if c.max > 0 {
		all = append(all, c.maxMessage("length"), c.minMessage("length"))
	}
	if c.pattern != nil {
		all = append(all, c.patternMessage())
	}
	if c.enum != nil {
		all = append(all, c.enumMessage())
	}
	return all
}

func (c *constraint) maxMessage(quantity string) string {
	return fmt.Sprintf("Member must have %s less than or equal to %d", quantity, c.max)
}

func (c *constraint) minMessage(quantity string) string {
	return fmt.Sprintf("Member must have %s greater than or equal to %d", quantity, c.min)
}

func (c *constraint) patternMessage() string {
	return "Member must satisfy regular expression pattern: " + c.source
}

func (c *constraint) enumMessage() string {
	values := c.enum
	if c.shownEnum != nil {
		values = c.shownEnum
	}
	return "Member must satisfy enum value set: [" + strings.Join(values, ", ") + "]"
}

// show quotes a value for an error message, or returns "" if the value is sensitive.
func (c *constraint) show(s string) string {
	if c.secret {
		return ""
	}
	return "'" + excerpt(s) + "'"
}

func (c *constraint) showAll(list reflect.Value) string {
	var all strings.Builder
	for i := range list.Len() {
		if i > 0 {
			all.WriteString(", ")
		}
		all.WriteString(excerpt(list.Index(i).String()))
		if all.Len() > maxShown {
			break
		}
	}
	return c.show("[" + excerpt(all.String()) + "]")
}

// excerpt limits the request data that an error message repeats.
func excerpt(s string) string { return truncate.Bytes(s, maxShown, "...") }
