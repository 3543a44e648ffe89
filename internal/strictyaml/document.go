package strictyaml

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/textfile"
)

// Limits of a YAML value that is converted to JSON. Both are above what any policy may have.
const (
	maxJSONBytes = 256 << 10
	maxJSONDepth = 64
)

// JSON returns a callback that parses a JSON object, such as a policy, written either as JSON text
// in a scalar or as YAML.
func (r *Reader) JSON(label string, into *string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		text, ok := r.documents[n]
		if !ok {
			var err error
			if text, err = toJSON(n); err != nil {
				r.Fail(n, "%s cannot be read as JSON: %v", label, err)
				return
			}
			if n.Anchor != "" {
				if r.documents == nil {
					r.documents = map[*yaml.Node]string{}
				}
				r.documents[n] = text
			}
		}
		*into = text
		if !strings.HasPrefix(strings.TrimSpace(text), "{") {
			r.Fail(n, "%s must be written inline as a JSON or YAML object; file names are not supported", label)
		}
	}
}

func toJSON(n *yaml.Node) (string, error) {
	if n.Kind == yaml.ScalarNode {
		return replaceNoBreaks(n.Value), nil
	}
	v, err := new(converter).value(n, 0)
	if err != nil {
		return "", err
	}
	text, err := json.Marshal(v)
	return string(text), err
}

// replaceNoBreaks replaces the no-break spaces between the tokens of JSON text, which come from
// copying it out of a web page.
func replaceNoBreaks(text string) string {
	quoted, escaped := false, false
	return strings.Map(func(r rune) rune {
		switch {
		case escaped:
			escaped = false
		case r == '\\':
			escaped = true
		case r == '"':
			quoted = !quoted
		case !quoted && textfile.IsNoBreak(r):
			return ' '
		}
		return r
	}, text)
}

// converter turns YAML nodes into values for encoding/json. It replaces yaml.Node.Decode, whose
// check for duplicate keys is quadratic.
type converter struct {
	bytes int // a lower bound of the JSON text's length so far
}

// count charges a node against the size and depth limits of the JSON output.
func (c *converter) count(n *yaml.Node, depth int) error {
	c.bytes += 1 + len(n.Value)
	if c.bytes > maxJSONBytes {
		return fmt.Errorf("it is larger than the limit of %d KiB: shorten it", maxJSONBytes>>10)
	}
	if depth > maxJSONDepth {
		return fmt.Errorf("it is nested deeper than the limit of %d levels: check its brackets and indentation",
			maxJSONDepth)
	}
	return nil
}

func (c *converter) value(n *yaml.Node, depth int) (v any, err error) {
	n = Resolve(n)
	if err := c.count(n, depth); err != nil {
		return nil, err
	}
	switch {
	case n.Kind == yaml.MappingNode:
		return c.mapping(n, depth)
	case n.Kind == yaml.SequenceNode:
		list := make([]any, len(n.Content))
		for i, item := range n.Content {
			if list[i], err = c.value(item, depth+1); err != nil {
				return nil, err
			}
		}
		return list, nil
	}
	return scalar(n), nil
}

var (
	jsonNumber = regexp.MustCompile(`^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$`)
	accountID  = regexp.MustCompile(`^\d{12}$`)
)

// scalar returns a JSON value with the same text as a YAML scalar. YAML's own conversions change it: they read
// 000000000000 as 0, 0123 as 83 and 1.10 as 1.1. An account ID is always a string, as a policy's principal must be.
func scalar(n *yaml.Node) any {
	isNumber := n.Tag == "!!int" || n.Tag == "!!float"
	switch {
	case Null(n):
		return nil
	case n.Tag == "!!bool" && (n.Value == "true" || n.Value == "false"):
		return n.Value == "true"
	case isNumber && jsonNumber.MatchString(n.Value) && !accountID.MatchString(n.Value):
		return json.Number(n.Value)
	}
	return n.Value
}

// mapping converts a YAML mapping, at the given nesting depth, to a map for encoding as JSON. It
// expands the merge key (<<), rejects duplicate keys, and enforces the limits on the output's size and
// depth.
func (c *converter) mapping(n *yaml.Node, depth int) (any, error) {
	object := map[string]any{}
	var merged []any                           // the mappings named by the merge key, <<
	for i := 0; i+1 < len(n.Content); i += 2 { // Content alternates keys and values
		key := Resolve(n.Content[i])
		if key.Kind != yaml.ScalarNode {
			return nil, fmt.Errorf("the key in line %d is not a string", key.Line)
		}
		if _, duplicate := object[key.Value]; duplicate || (key.Tag == "!!merge" && merged != nil) {
			return nil, fmt.Errorf("duplicate key %.40q in line %d", key.Value, n.Content[i].Line)
		}
		if err := c.count(key, depth); err != nil {
			return nil, err
		}
		v, err := c.value(n.Content[i+1], depth+1)
		if err != nil {
			return nil, err
		}
		if key.Tag != "!!merge" {
			object[key.Value] = v
			continue
		}
		merged, _ = v.([]any)
		if merged == nil { // a single mapping instead of a list
			merged = []any{v}
		}
	}

	// The mapping's own keys override merged ones, and earlier merged mappings override later ones.
	for _, m := range merged {
		defaults, ok := m.(map[string]any)
		if !ok {
			return nil, errors.New("the merge key << needs a mapping or a list of mappings")
		}
		for key, v := range defaults {
			if _, set := object[key]; !set {
				object[key] = v
			}
		}
	}
	return object, nil
}
