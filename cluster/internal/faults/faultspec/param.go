package faultspec

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/meridian-kms/meridian/internal/duration"
	"github.com/meridian-kms/meridian/internal/typo"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// A Param declares a parameter of a kind of fault.
type Param struct {
	Name     string // of its flag
	Type     Type
	Required bool
	Help     string // of its flag, if the command takes its flags from the declaration

	keyword    string   // stands for the flag in a printed schedule, as "by" does in "delay A B by 2s"
	positional bool     // the value may also follow the targets by itself, as in "delay A B 2s"
	noFlag     bool     // that is its usual spelling
	unlisted   bool     // omitted from the synopsis
	only       Where    // if not zero, it is available in fewer places than its kind
	choices    []string // if not nil, the valid values

	// If most is not zero, these limit a Duration in a schedule.
	min, max time.Duration
}

// Type is the type of a parameter's value, and its placeholder in a synopsis.
type Type string

// The types of parameters. The zero value is any text.
const (
	Duration    Type = "D"
	Probability Type = "P"
	Switch      Type = "switch" // a flag without a value
	count       Type = "N"      // a positive integer
	integer     Type = "I"      // zero or more
	list        Type = "LIST"   // names with commas between them, which a repeated flag extends
)

func (p Param) usage() string {
	text := cmp.Or(string(p.Type), strings.ToUpper(p.Name))
	switch {
	case p.Type == Switch:
		text = "--" + p.Name
	case !p.noFlag:
		text = "--" + p.Name + " " + text
	}
	if p.Required && p.only == 0 {
		return text
	}
	return "[" + text + "]"
}

func (p Param) availableIn(where Where) bool { return p.only == 0 || p.only.Has(where) }

// parses reports whether word is a value of the parameter's type, even one that is out of range.
func (p Param) parses(word string) bool {
	var err error
	switch {
	case p.Type == Duration:
		_, err = ParseDuration(word)
	case p.Type == Probability:
		_, err = strconv.ParseFloat(word, 64)
	case p.Type == count, p.Type == integer:
		_, err = strconv.ParseUint(strings.TrimLeft(word, "+-"), 10, 64)
	case p.Name == "profile":
		_, err = lagprofile.Preset(word)
	case p.choices != nil:
		return slices.Contains(p.choices, word)
	}
	return err == nil
}

// check returns an error if value is not valid in the given place.
func (p Param) check(value string, where Where) error {
	switch p.Type {
	case Duration:
		return p.checkDuration(value, where)
	case Probability:
		chance, err := strconv.ParseFloat(value, 64)
		if err != nil || !(chance > 0 && chance <= 1) {
			return fmt.Errorf("invalid probability %.40q: must be greater than 0 and at most 1", value)
		}
	case count:
		if n, err := strconv.Atoi(value); err != nil || n < 1 {
			return fmt.Errorf("invalid %s %.40q: use a positive whole number, such as 1", p.Name, value)
		}
	case integer:
		if _, err := strconv.ParseUint(value, 10, 64); err != nil {
			return fmt.Errorf("invalid %s %.40q: use a whole number, such as 1", p.Name, value)
		}
	}
	if p.choices != nil && !slices.Contains(p.choices, value) {
		return fmt.Errorf("unknown %s %.40q; valid values: %s%s",
			p.Name, value, strings.Join(p.choices, ", "), typo.Hint(value, p.choices))
	}
	if strings.ContainsFunc(value, unicode.IsControl) {
		return fmt.Errorf("invalid %s %.40q: remove the control character", p.Name, value)
	}
	return nil
}

func (p Param) checkDuration(value string, where Where) error {
	d, err := ParseDuration(value)
	if err != nil {
		return err
	}
	limited := p.max != 0 && where.Has(AnySchedule)
	switch {
	case d < 0 && p.min >= 0:
		return fmt.Errorf("invalid duration %.40q: must not be negative", value)
	case d == 0 && p.Required:
		return fmt.Errorf("invalid duration %.40q: must not be 0", value)
	case limited && (d < p.min || d > p.max):
		return fmt.Errorf("invalid duration %.40q: must be between %s and %s", value, p.min, p.max)
	}
	return nil
}

// ParseDuration parses a duration in a line of a schedule or scenario.
func ParseDuration(word string) (time.Duration, error) {
	d, err := duration.Parse(word)
	if err != nil {
		return 0, fmt.Errorf("invalid duration %.40q: use a value such as 2s or 1m30s", word)
	}
	return d, nil
}

// Values holds the parameters of a fault by name. A Switch that is on has the value "true". The methods return
// zero for a value that is missing or has another type.
type Values map[string]string

// Has reports whether a parameter is set.
func (v Values) Has(name string) bool { return v[name] != "" }

// Duration returns a parameter as a duration.
func (v Values) Duration(name string) time.Duration {
	d, _ := duration.Parse(v[name])
	return d
}

// Float returns a parameter as a number.
func (v Values) Float(name string) float64 {
	f, _ := strconv.ParseFloat(v[name], 64)
	return f
}

// Int returns a parameter as an integer.
func (v Values) Int(name string) int {
	n, _ := strconv.Atoi(v[name])
	return n
}
