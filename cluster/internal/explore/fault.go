package explore

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/rules"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// Kind is a class of faults.
type Kind string

// Kinds of faults. A program must survive the first three, and may give up at the others.
const (
	StaleRead      Kind = "stale-read"      // a response from an earlier state
	LostResponse   Kind = "lost-response"   // a write takes effect, but the connection closes
	TransientError Kind = "transient-error" // one attempt fails
	LastingError   Kind = "lasting-error"   // every attempt of one call fails
	Outage         Kind = "outage"          // every request to a Region fails
)

func kinds() []Kind { return []Kind{StaleRead, LostResponse, TransientError, LastingError, Outage} }

// lasting reports whether retrying cannot get past a fault of this kind.
func (k Kind) lasting() bool { return k == LastingError || k == Outage }

// A Fault is what one run injects. It names no key or account, because these differ between runs.
type Fault struct {
	Kind      Kind
	Operation string // empty for Outage
	Region    string // empty matches every Region, except for Outage
	After     string // StaleRead: the operation whose change is hidden; empty means any
	Error     string // error code; for StaleRead, empty selects the newest earlier response
	Skip      int    // number of matching requests to let pass first
	Repeat    bool   // StaleRead: stay stale over several polls
}

// String returns the fault's ID, which [ParseFault] accepts and a shell needs no quotes for.
func (f Fault) String() string {
	id := string(f.Kind) + ":" + cmp.Or(f.Operation, f.Region)
	add := func(set bool, option string) {
		if set {
			id += "," + option
		}
	}
	add(f.Region != "" && f.Kind != Outage, "region="+f.Region)
	add(f.After != "", "after="+f.After)
	add(f.Error != "", "error="+f.Error)
	add(f.Skip > 0, "skip="+strconv.Itoa(f.Skip))
	add(f.Repeat, "repeat")
	return id
}

// MarshalText encodes the fault as its ID.
func (f Fault) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// ParseFault parses a fault ID: KIND:OPERATION or outage:REGION, followed by comma-separated options.
func ParseFault(id string) (Fault, error) {
	f, err := parseFault(id)
	if err != nil {
		return Fault{}, fmt.Errorf("invalid fault %.200q: %w", id, err)
	}
	return f, nil
}

func parseFault(id string) (f Fault, err error) {
	parts := strings.Split(id, ",")
	kind, target, _ := strings.Cut(parts[0], ":")
	if f.Kind = Kind(kind); !slices.Contains(kinds(), f.Kind) || target == "" {
		return f, errors.New("use outage:REGION, or KIND:OPERATION with the kind stale-read, lost-response, transient-error or lasting-error")
	}
	if f.Kind == Outage {
		f.Region = target
	} else {
		f.Operation = target
	}
	for _, option := range parts[1:] {
		switch name, value, _ := strings.Cut(option, "="); {
		case name == "region" && f.Kind != Outage:
			f.Region = value
		case name == "after":
			f.After = value
		case name == "error":
			f.Error = value
		case name == "skip":
			if f.Skip, err = strconv.Atoi(value); err != nil {
				return f, fmt.Errorf("skip must be a number, not %.20q", value)
			}
		case option == "repeat" && f.Kind == StaleRead:
			f.Repeat = true
		default:
			return f, fmt.Errorf("%s has no option %.40q", kind, option)
		}
	}
	if f.Region != "" && !arn.ValidRegion(f.Region) {
		return f, fmt.Errorf("%.40q is not a Region name such as us-east-1", f.Region)
	}
	rule := f.rule()
	return f, rule.Validate()
}

// rule returns the fault rule that injects f. The server ends the rule of a repeated stale read.
func (f Fault) rule() rules.Rule {
	r := rules.Rule{Operation: f.Operation, Region: f.Region, After: f.After, Error: f.Error, Skip: f.Skip, Count: 1}
	switch f.Kind {
	case StaleRead:
		r.Effect = rules.StaleRead
	case LostResponse:
		r.Effect = rules.LostResponse
	case TransientError:
		r.Effect = rules.Error
	case LastingError:
		r.Effect, r.Attempts = rules.Error, rules.AttemptsAll
	case Outage:
		r.Effect = rules.Outage
	}
	if f.Repeat || f.Kind == Outage {
		r.Count = 0
	}
	return r
}
