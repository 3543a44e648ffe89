package rules

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/cluster/internal/faults/eventual"
	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine/awsregion"
	"github.com/meridian-kms/meridian/region/layout"
)

// MaxFileBytes is the size limit of a file of rules.
const MaxFileBytes = 1 << 20

// ParseFile decodes and validates a YAML or JSON list of rules, which may be the value of a field
// "rules". It therefore also accepts the output of `meridian rule list -o json` and of the control API.
func ParseFile(text []byte) (list []Rule, err error) {
	r := new(strictyaml.Reader)
	root, err := r.Open(text, MaxFileBytes)
	if err != nil {
		return nil, err
	}
	readList := func(n *yaml.Node) {
		r.List(n, "rules", maxRules, func(item *yaml.Node) { list = append(list, readRule(r, item)) })
	}
	if root.Kind == yaml.SequenceNode {
		readList(root)
	} else {
		r.Fields(root, "the file", strictyaml.Members{"rules": readList})
	}
	return list, r.Err()
}

// readRule decodes and validates one fault rule from a YAML mapping. Errors are collected in r.
func readRule(r *strictyaml.Reader, n *yaml.Node) (rule Rule) {
	var skip, count int32
	ignore := func(*yaml.Node) {}
	r.Fields(n, "a rule", strictyaml.Members{
		"effect":    r.Text((*string)(&rule.Effect)),
		"operation": readNames(r, &rule.Operation),
		"region":    readNames(r, &rule.Region),
		"account":   r.Text(&rule.Account),
		"caller":    r.Text(&rule.Caller),
		"key":       r.Text(&rule.Key),
		"skip":      r.Number(&skip),
		"count":     r.Number(&count),
		"attempts":  r.Text(&rule.Attempts),
		"for":       r.Text(&rule.For),
		"error":     r.Text(&rule.Error),
		"message":   r.Text(&rule.Message),
		"after":     r.Text(&rule.After),
		"mode":      r.Text(&rule.Mode),

		"sourceOnly": r.Bool(&rule.SourceOnly),
		"probability": func(n *yaml.Node) {
			p, err := strconv.ParseFloat(n.Value, 64)
			if err != nil || p == 0 {
				r.Fail(n, "probability must be a number above 0 and at most 1")
			}
			rule.Probability = Probability(p)
		},
		"seed": func(n *yaml.Node) {
			seed, err := strconv.ParseUint(n.Value, 10, 64)
			if err != nil {
				r.Fail(n, "seed must be a whole number that is not negative")
			}
			rule.Seed = seed
		},
		"latency": func(n *yaml.Node) {
			if n.Kind == yaml.MappingNode { // a distribution, which the rule stores as JSON
				r.JSON("latency", (*string)(&rule.Latency))(n)
			} else {
				r.Text((*string)(&rule.Latency))(n)
			}
		},
		// These are accepted so that the output of `meridian rule list -o json` is valid input.
		"id": ignore, "hits": ignore, "expired": ignore, "atStart": ignore,
	})
	rule.Skip, rule.Count = int(skip), int(count)
	if err := rule.Validate(); err != nil {
		r.Fail(n, "%v", err)
	}
	return rule
}

func readNames(r *strictyaml.Reader, into *string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		if n.Kind != yaml.SequenceNode {
			r.Text(into)(n)
			return
		}
		names := make([]string, len(n.Content))
		for i, item := range n.Content {
			r.Text(&names[i])(strictyaml.Resolve(item))
		}
		*into = strings.Join(names, ",")
		if *into == "" {
			r.Fail(n, "%v", errNoNames)
		}
	}
}

// CheckRegions returns an error if the rule names a Region that is not served. onDemand is true if
// the cluster also starts any other AWS Region that is needed.
func (r *Rule) CheckRegions(served []string, onDemand bool) error {
	for _, name := range r.Regions() {
		switch {
		case slices.Contains(served, name):
		case !onDemand:
			return fmt.Errorf("unknown Region %.40q: this cluster serves %s", name, strings.Join(served, ", "))
		case !awsregion.Exists(name):
			return fmt.Errorf("unknown Region %.40q: this cluster serves every AWS Region, such as us-east-1", name)
		}
	}
	return nil
}

// CheckEffect returns an error if a cluster cannot apply the rule's effect.
func (r *Rule) CheckEffect(file *layout.Cluster) error {
	if r.Effect == StaleRead && !file.AllowsStaleReads() {
		return eventual.ErrNotAllowed
	}
	return nil
}
