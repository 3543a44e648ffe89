package chaos

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
)

// An argument is a keyword and a value in a line of a schedule, such as "by 2s".
type argument struct {
	keyword string
	usage   string // for the manual
	parse   func(f *Fault, value string) error
	format  func(Fault) string // returns "" to omit the argument
	check   func(Fault) error
}

// isKeyword reports whether word begins an argument of any kind of fault.
func isKeyword(word string) bool {
	return slices.Contains([]string{"for", "by", "ahead", "p", "mode", "attempts", "count", "file"}, word)
}

// durationArgument is a required, nonzero Fault.By. Errors call it noun.
func durationArgument(keyword, noun string, least, most time.Duration) argument {
	return argument{
		keyword: keyword,
		usage:   keyword + " DURATION",
		parse: func(f *Fault, value string) (err error) {
			f.By, err = parseDuration(value)
			return err
		},
		format: func(f Fault) string { return f.By.String() },
		check: func(f Fault) error {
			switch {
			case f.By >= least && f.By <= most && f.By != 0:
				return nil
			case least == time.Nanosecond:
				return fmt.Errorf("%s %s must be greater than 0 and at most %s", noun, f.By, most)
			case least < 0:
				return fmt.Errorf("%s %s must be between %s and %s, and not 0", noun, f.By, least, most)
			}
			return fmt.Errorf("%s %s must be between %s and %s", noun, f.By, least, most)
		},
	}
}

// Values for the parameter of probabilityArgument.
const (
	requiredProbability = true
	optionalProbability = false
)

// probabilityArgument is Fault.P. If it is optional, it defaults to 1.
func probabilityArgument(required bool) argument {
	checkRange := func(p float64) error {
		if p > 0 && p <= 1 {
			return nil
		}
		return fmt.Errorf("probability %v must be greater than 0 and at most 1", p)
	}
	usage := "[p PROBABILITY]"
	if required {
		usage = "p PROBABILITY"
	}
	return argument{
		keyword: "p",
		usage:   usage,
		parse: func(f *Fault, value string) (err error) {
			f.P, err = strconv.ParseFloat(value, 64)
			if err != nil {
				return fmt.Errorf("invalid probability %.40q: use a number such as 0.3", value)
			}
			return checkRange(f.P)
		},
		format: func(f Fault) string {
			if f.P == 0 && !required {
				return ""
			}
			return strconv.FormatFloat(f.P, 'g', -1, 64)
		},
		check: func(f Fault) error {
			if f.P == 0 && !required {
				return nil
			}
			return checkRange(f.P)
		},
	}
}

// countArgument is the optional Fault.Count.
func countArgument() argument {
	return argument{
		keyword: "count",
		usage:   "[count N]",
		parse: func(f *Fault, value string) (err error) {
			f.Count, err = strconv.Atoi(value)
			if err != nil || f.Count < 1 {
				return fmt.Errorf("invalid count %.40q: use a whole number of requests, such as 1", value)
			}
			return nil
		},
		format: func(f Fault) string {
			if f.Count == 0 {
				return ""
			}
			return strconv.Itoa(f.Count)
		},
		check: func(f Fault) error {
			if f.Count < 0 {
				return fmt.Errorf("count %d must not be negative", f.Count)
			}
			return nil
		},
	}
}

// nodeFiles returns the values of Fault.File. The first is the default.
func nodeFiles() []string { return []string{"key-ring", "raft-log", "snapshot", "state"} }

func fileArgument() argument {
	return wordArgument("file", func(f *Fault) *string { return &f.File }, func(f Fault) error {
		if f.File == "" || slices.Contains(nodeFiles(), f.File) {
			return nil
		}
		return fmt.Errorf("unknown file %.40q: use one of %s", f.File, strings.Join(nodeFiles(), ", "))
	})
}

func modeArgument() argument {
	return ruleArgument("mode", func(f *Fault) *string { return &f.Mode })
}

func attemptsArgument() argument {
	return ruleArgument("attempts", func(f *Fault) *string { return &f.Attempts })
}

// ruleArgument is an optional word that the fault passes on to its rule, which also validates it.
func ruleArgument(keyword string, field func(*Fault) *string) argument {
	return wordArgument(keyword, field, func(f Fault) error {
		rule := rules.Rule{Effect: rules.Outage, Mode: f.Mode, Attempts: f.Attempts}
		return rule.Validate()
	})
}

// wordArgument is an optional string field.
func wordArgument(keyword string, field func(*Fault) *string, check func(Fault) error) argument {
	return argument{
		keyword: keyword,
		usage:   "[" + keyword + " " + strings.ToUpper(keyword) + "]",
		parse: func(f *Fault, value string) error {
			*field(f) = value
			return nil
		},
		format: func(f Fault) string { return *field(&f) },
		check:  check,
	}
}
