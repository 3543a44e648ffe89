package explore

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Kind is a class of faults.
type Kind string

// Kinds of faults. A program may give up at LastingError, Outage and SilentRegion, and must survive
// the others.
const (
	StaleRead      Kind = "stale-read"      // a response from an earlier state
	LostResponse   Kind = "lost-response"   // a write takes effect, but the connection closes
	TransientError Kind = "transient-error" // one attempt fails
	LastingError   Kind = "lasting-error"   // every attempt of one call fails
	Outage         Kind = "outage"          // every request to a Region fails
	SilentRegion   Kind = "hang"            // a Region accepts requests and never responds
	ShortPage      Kind = "short-page"      // the first page of a list is empty
	Lag            Kind = "lag"             // replication and on-demand rotation take time
	AliasMoved     Kind = "alias-moved"     // an operator points an existing alias to a new key
	PrimaryMoved   Kind = "primary-moved"   // an operator has promoted a replica of each existing key
	TwoInstances   Kind = "two-instances"   // two copies of the command alternate their calls
)

func kinds() []Kind {
	return []Kind{
		StaleRead, LostResponse, TransientError, LastingError, Outage, SilentRegion,
		ShortPage, Lag, AliasMoved, PrimaryMoved, TwoInstances,
	}
}

// ParseKind returns the kind with the given name.
func ParseKind(name string) (Kind, error) {
	var names []string
	for _, k := range kinds() {
		if string(k) == name {
			return k, nil
		}
		names = append(names, string(k))
	}
	return "", fmt.Errorf("unknown kind of fault %.40q: use one of %s", name, strings.Join(names, ", "))
}

// lasting reports whether retrying cannot get past a fault of this kind.
func (k Kind) lasting() bool { return k == LastingError || k.regional() }

// regional reports whether a fault of this kind names a Region instead of an operation.
func (k Kind) regional() bool { return k == Outage || k == SilentRegion }

// global reports whether a fault of this kind applies to a whole run, and so has no target or options.
func (k Kind) global() bool { return k == Lag || k == PrimaryMoved || k == TwoInstances }

// byOperator reports whether the fault is a change to the keys, which outlasts the run.
func (k Kind) byOperator() bool { return k == AliasMoved || k == PrimaryMoved }

// A Fault is what one run injects. It names no key or account, because these differ between runs.
type Fault struct {
	Kind      Kind
	Operation string // empty for a regional or global kind
	Region    string // empty matches every Region, except for a regional kind
	After     string // StaleRead: the operation whose change is hidden; empty means any
	Error     string // error code; for StaleRead, empty selects the newest earlier response
	Mode      string // Outage: rules.ModeRefuse closes connections; empty returns errors
	Skip      int    // number of matching requests to let pass first
	Repeat    bool   // StaleRead: stay stale over several polls
}

// String returns the fault's ID, which [ParseFault] accepts and a shell needs no quotes for.
func (f Fault) String() string {
	if f.Kind.global() {
		return string(f.Kind)
	}
	id := string(f.Kind) + ":" + cmp.Or(f.Operation, f.Region)
	add := func(set bool, option string) {
		if set {
			id += "," + option
		}
	}
	add(f.Region != "" && !f.Kind.regional(), "region="+f.Region)
	add(f.After != "", "after="+f.After)
	add(f.Error != "", "error="+f.Error)
	add(f.Mode != "", "mode="+f.Mode)
	add(f.Skip > 0, "skip="+strconv.Itoa(f.Skip))
	add(f.Repeat, "repeat")
	return id
}

// MarshalText encodes the fault as its ID.
func (f Fault) MarshalText() ([]byte, error) { return []byte(f.String()), nil }

// ParseFault parses a fault ID: KIND:OPERATION or KIND:REGION followed by comma-separated options,
// or a global kind alone.
func ParseFault(id string) (Fault, error) {
	f, err := parseFault(id)
	if err != nil {
		return Fault{}, fmt.Errorf("invalid fault %.200q: %w", id, err)
	}
	return f, nil
}

// parseFault parses a fault's ID: KIND for a global kind, which applies to a whole run, KIND:REGION for a
// regional one, such as an outage, and otherwise KIND:OPERATION. The last two may be followed by options, each
// after a comma.
func parseFault(id string) (f Fault, err error) {
	parts := strings.Split(id, ",")
	kind, target, _ := strings.Cut(parts[0], ":")
	f.Kind, err = ParseKind(kind)
	switch {
	case err != nil:
		return f, err
	case f.Kind.global() && id != kind:
		return f, fmt.Errorf("%s takes no operation or options", kind)
	case f.Kind.global():
		return f, nil
	case f.Kind.regional() && target == "":
		return f, fmt.Errorf("use %s:REGION", kind)
	case f.Kind.regional():
		f.Region = target
	case target == "":
		return f, fmt.Errorf("use %s:OPERATION", kind)
	default:
		f.Operation = target
	}
	for _, option := range parts[1:] {
		if err := f.setOption(option); err != nil {
			return f, err
		}
	}
	if f.Region != "" && !arn.ValidRegion(f.Region) {
		return f, fmt.Errorf("%.40q is not a Region name such as us-east-1", f.Region)
	}
	// Most faults, including all regional ones, are injected by a fault rule, which validates its own fields.
	if rule, ok := f.rule(); ok {
		return f, rule.Validate()
	}
	// The only other kind, AliasMoved, names an operation.
	if _, known := kmsapi.Lookup(f.Operation); !known {
		return f, fmt.Errorf("unknown operation %.60q: use the name of a KMS operation, such as Decrypt", f.Operation)
	}
	return f, nil
}

func (f *Fault) setOption(option string) (err error) {
	switch name, value, _ := strings.Cut(option, "="); {
	case name == "region" && !f.Kind.regional():
		f.Region = value
	case name == "after" && f.Kind != AliasMoved:
		f.After = value
	case name == "error" && f.Kind != AliasMoved:
		f.Error = value
	case option == "mode="+rules.ModeRefuse && f.Kind == Outage:
		f.Mode = value
	case name == "skip":
		f.Skip, err = strconv.Atoi(value)
		if err != nil || f.Skip < 0 {
			return fmt.Errorf("skip must be a number that is not negative, not %.20q", value)
		}
	case option == "repeat" && f.Kind == StaleRead:
		f.Repeat = true
	default:
		return fmt.Errorf("%s has no option %.40q", f.Kind, option)
	}
	return nil
}

// rule returns the fault rule that injects f, or false if f is not injected by a rule. The server
// ends the rule of a repeated stale read.
func (f Fault) rule() (rules.Rule, bool) {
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
		r.Effect, r.Mode = rules.Outage, f.Mode
	case SilentRegion:
		r.Effect, r.Mode = rules.Outage, rules.ModeHang
	case ShortPage:
		r.Effect = rules.ShortPage
	default:
		return rules.Rule{}, false
	}
	if f.Repeat || f.Kind.regional() || f.Kind == ShortPage {
		r.Count = 0
	}
	return r, true
}
