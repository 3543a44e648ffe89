package faultspec

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/internal/typo"
)

// program may precede a fault, so that a command can be pasted whole.
const program = "meridian"

// flagSynonyms maps the other names that the commands accept for a flag to the usual one.
var flagSynonyms = map[string]string{"p": "probability", "regions": "region", "operations": "operation"}

// A setting is a parameter as it is written, with a flag or a keyword.
type setting struct{ name, value string }

// IsFirstWord reports whether a fault can begin with the given word.
func IsFirstWord(word string) bool {
	return word == program || Lookup(word).Name != "" || len(subcommands(word)) > 0
}

// subcommands returns the kinds that have a name of several words that begins with the given one.
func subcommands(word string) (specs []*Spec) {
	begins := func(name string) bool { return strings.HasPrefix(name, word+" ") }
	for _, s := range table {
		if begins(s.Spelling()) || slices.ContainsFunc(s.Aliases, begins) {
			specs = append(specs, s)
		}
	}
	return specs
}

// Parse parses and validates a fault that is written in the given place. Besides the words of a command, it accepts
// these released short forms:
//
//	delay A B by 2s for 5s   keywords in place of flags, as in a printed schedule
//	delay A -> B 2s          an arrow for --one-way, and the main parameter without its flag
//	error REGION             a rule's effect and Region
//	lag CLASS 2s [A B]       a lag's class, latency and link
func Parse(words []string, where Where) (Fault, error) {
	if len(words) > 1 && words[0] == program {
		words = words[1:]
		if words[0] == "throttle" { // unlike the short form of the rule
			return Fault{}, OnlyIn(Command, "setting request quotas")
		}
	}
	words, flags, err := cutFlags(words)
	if err != nil {
		return Fault{}, err
	}
	name, words, err := cutName(words)
	if err != nil {
		return Fault{}, err
	}
	name, flags = cutSelector(name, flags)
	spec, err := Find(name, where)
	if err != nil {
		return Fault{}, err
	}
	words, keywords := spec.cutKeywords(words)
	if err := spec.checkLists(words); err != nil {
		return Fault{}, err
	}
	targets, positional, err := spec.cutPositional(words)
	if err != nil {
		return Fault{}, err
	}
	if spec.TakesLists() {
		for i, end := range targets {
			targets[i] = strings.Join(Members(end), ",") // without the spaces that quotes allow
		}
	}
	f := Fault{Spec: spec, Targets: targets, Values: Values{}}
	for _, s := range slices.Concat(positional, flags, keywords) {
		if err := f.set(s); err != nil {
			return Fault{}, err
		}
	}
	return f, f.Validate(where)
}

// cutFlags separates the flags, which may be anywhere, from the other words.
func cutFlags(words []string) (rest []string, flags []setting, _ error) {
	for i := 0; i < len(words); i++ {
		text, isFlag := strings.CutPrefix(words[i], "--")
		name, value, hasValue := strings.Cut(text, "=")
		name = cmp.Or(flagSynonyms[name], name)
		switch {
		case words[i] == "->" && i < len(words)-1:
			flags = append(flags, setting{oneWay.Name, "true"})
		case !isFlag:
			rest = append(rest, words[i])
		case isSwitch(name):
			on, err := strconv.ParseBool(cmp.Or(value, "true"))
			if err != nil {
				return nil, nil, fmt.Errorf("--%s %.40q is not true or false", name, value)
			}
			if on {
				flags = append(flags, setting{name, "true"})
			}
		case hasValue || i == len(words)-1:
			flags = append(flags, setting{name, value})
		default:
			i++
			flags = append(flags, setting{name, words[i]})
		}
	}
	return rest, flags, nil
}

// isSwitch reports whether a flag takes no value. That is the same for every kind that has the flag.
func isSwitch(name string) bool {
	return slices.ContainsFunc(table, func(s *Spec) bool {
		return slices.ContainsFunc(s.Params, func(p Param) bool { return p.Name == name && p.Type == Switch })
	})
}

// cutName removes the longest name of a kind from the start of words, or else the first word.
func cutName(words []string) (name string, rest []string, _ error) {
	const longestName = 3 // as in "rule add error"
	if len(words) == 0 {
		return "", nil, errors.New("expected a fault, such as: partition us-east-1 eu-west-1")
	}
	for n := min(len(words), longestName); n > 0; n-- {
		if s := Lookup(strings.Join(words[:n], " ")); s.Name != "" {
			return s.Name, words[n:], nil
		}
	}
	var usages []string
	for _, s := range subcommands(words[0]) {
		usages = append(usages, s.Usage())
	}
	if usages != nil {
		return "", nil, fmt.Errorf("usage: %s", strings.Join(usages, ", or "))
	}
	return words[0], words[1:], nil
}

// cutSelector removes a flag that turns the named kind into another, as --rolling does with restart. It returns the
// name of the resulting kind.
func cutSelector(name string, flags []setting) (string, []setting) {
	command, _, _ := strings.Cut(Lookup(name).Spelling(), " --")
	for _, flag := range flags {
		if selected := Lookup(command + " --" + flag.name); selected.Name != "" {
			return selected.Name, slices.DeleteFunc(flags, func(other setting) bool { return other == flag })
		}
	}
	return name, flags
}

// paramOfKeyword returns the name of the parameter for which word stands, or "".
func (s *Spec) paramOfKeyword(word string) string {
	if word == "for" {
		return word
	}
	for _, p := range s.Params {
		if p.keyword != "" && p.keyword == word {
			return p.Name
		}
	}
	return ""
}

// cutKeywords separates the keywords and their values from the other words.
func (s *Spec) cutKeywords(words []string) (rest []string, settings []setting) {
	for i := 0; i < len(words); i++ {
		name := s.paramOfKeyword(words[i])
		switch {
		case name == "":
			rest = append(rest, words[i])
		case i == len(words)-1:
			settings = append(settings, setting{name: name})
		default:
			i++
			settings = append(settings, setting{name, words[i]})
		}
	}
	return rest, settings
}

// checkLists checks the lists among the words after the kind's name, and rejects them in the network faults that have
// none.
func (s *Spec) checkLists(words []string) error {
	hasComma := slices.ContainsFunc(words, func(word string) bool { return strings.Contains(word, ",") })
	switch {
	case s.TakesLists():
		return CheckLists(words...)
	case s.Name == "flap" && hasComma:
		return errors.New("flap takes no list: write one line for each link, or use partition")
	case s.Name == "isolate" && hasComma:
		return errors.New("isolate takes no list: write one line for each target or, to keep the nodes together, " +
			"use partition, as in `partition us-east-1/1,us-east-1/2 us-east-1`")
	}
	return nil
}

// cutPositional separates the targets from the values that follow them.
func (s *Spec) cutPositional(words []string) (targets []string, _ []setting, _ error) {
	if len(words) <= s.Targets.Max {
		return words, nil, nil
	}
	targets = append(targets, words[:s.Targets.Max]...)
	values := words[s.Targets.Max:]
	main := slices.IndexFunc(s.Params, func(p Param) bool { return p.positional })
	switch {
	case main >= 0 && len(values) == 1:
		return targets, []setting{{s.Params[main].Name, values[0]}}, nil
	case s.Name == "lag" && (len(values) == 2 || len(values) == 4):
		settings := []setting{{"class", values[0]}, {"latency", values[1]}}
		for _, region := range values[2:] {
			settings = append(settings, setting{"link", region})
		}
		return targets, settings, nil
	}
	return nil, nil, s.usageError("does not accept %.60q", strings.Join(values, " "))
}

// strayWord returns the error for a word that means nothing, as "one-way" in "drop A B --probability 0.1 one-way".
func (s *Spec) strayWord(word string) error {
	if s.Takes(word) {
		return fmt.Errorf("%s does not accept %q; did you mean --%s?", s.Spelling(), word, word)
	}
	return s.usageError("does not accept %.60q", word)
}

// set stores a setting in the fault. A later one replaces an earlier one, except in a list.
func (f *Fault) set(s setting) (err error) {
	i := slices.IndexFunc(f.Spec.Params, func(p Param) bool { return p.Name == s.name })
	switch {
	case i < 0 && s.name != "for":
		return f.Spec.unknownFlag(s.name)
	case s.value == "":
		return fmt.Errorf("missing value after %q", s.name)
	case s.name == "for":
		f.For, err = ParseDuration(s.value)
		if err == nil && f.For <= 0 && f.Spec.Timed {
			return fmt.Errorf("--for %s must be greater than zero", f.For)
		}
		return err
	case s.name == "region":
		for region := range strings.SplitSeq(s.value, ",") {
			region = strings.TrimSpace(region)
			if f.Spec.paramOfKeyword(region) != "" { // as in "--region for 5s"
				return fmt.Errorf("missing value after %q", s.name)
			}
			f.Targets = append(f.Targets, region)
		}
	case f.Spec.Params[i].Type == list && f.Values.Has(s.name):
		f.Values[s.name] += "," + s.value
	case f.Values.Has(s.name) && !f.Spec.Params[i].parses(f.Values[s.name]): // Validate sees only the last value
		return f.Spec.strayWord(f.Values[s.name])
	default:
		f.Values[s.name] = s.value
	}
	return nil
}

func (s *Spec) unknownFlag(name string) error {
	known := []string{"--for"}
	for _, p := range s.Params {
		known = append(known, "--"+p.Name)
	}
	advice := cmp.Or(typo.Hint("--"+name, known), "; usage: "+s.Usage())
	return fmt.Errorf("%s does not accept %.40q%s", s.Spelling(), "--"+name, advice)
}
