package strictyaml

import (
	"bytes"
	"errors"

	"go.yaml.in/yaml/v3"
)

// Edit returns a file after edit has changed its root mapping. The other values and the comments stay. An empty file
// counts as an empty mapping.
func Edit(file []byte, edit func(root *yaml.Node) error) ([]byte, error) {
	text, err := Decode(file)
	if err != nil {
		return nil, err
	}
	var document yaml.Node
	if err := yaml.Unmarshal([]byte(text), &document); err != nil {
		return nil, err
	}
	if len(document.Content) == 0 {
		document = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	}
	root := document.Content[0]
	if root.Kind != yaml.MappingNode {
		return nil, errors.New("the file must be a mapping")
	}
	if err := edit(root); err != nil {
		return nil, err
	}

	unfoldEmptyValues(root)
	var out bytes.Buffer
	e := yaml.NewEncoder(&out)
	e.SetIndent(2)
	if err := errors.Join(e.Encode(&document), e.Close()); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// unfoldEmptyValues changes the collections around each empty value to block style, and reports whether n has one. In
// flow style, the encoder would write that null as an empty string.
func unfoldEmptyValues(n *yaml.Node) (found bool) {
	for _, child := range n.Content {
		if unfoldEmptyValues(child) {
			n.Style &^= yaml.FlowStyle
			found = true
		}
	}
	return found || (Null(n) && n.Value == "")
}

// Field returns the value of a key in a mapping, or nil if it has none.
func Field(mapping *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return nil
}

// EnsureField is like [Field], but adds a missing key with a zero node for the caller to fill in.
func EnsureField(mapping *yaml.Node, key string) *yaml.Node {
	value := Field(mapping, key)
	if value == nil {
		value = new(yaml.Node)
		mapping.Content = append(mapping.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value)
	}
	return value
}
