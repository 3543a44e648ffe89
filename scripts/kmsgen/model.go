package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
)

// model is the subset of a botocore service-2.json model that the generator uses.
type model struct {
	Metadata   metadata           `json:"metadata"`
	Operations ordered[operation] `json:"operations"`
	Shapes     ordered[shape]     `json:"shapes"`
	Pagination ordered[pages]     `json:"pagination"`
}

type metadata struct {
	APIVersion       string `json:"apiVersion"`
	JSONVersion      string `json:"jsonVersion"`
	Protocol         string `json:"protocol"`
	ServiceID        string `json:"serviceId"`
	SignatureVersion string `json:"signatureVersion"`
	TargetPrefix     string `json:"targetPrefix"`
}

type ref struct {
	Shape string `json:"shape"`
}

type operation struct {
	Input  *ref  `json:"input,omitempty"`
	Output *ref  `json:"output,omitempty"`
	Errors []ref `json:"errors,omitempty"`
}

type shape struct {
	Type      string       `json:"type"`
	Required  []string     `json:"required,omitempty"`
	Members   ordered[ref] `json:"members,omitzero"`
	Member    *ref         `json:"member,omitempty"`
	Key       *ref         `json:"key,omitempty"`
	Value     *ref         `json:"value,omitempty"`
	Min       *int         `json:"min,omitempty"`
	Max       *int         `json:"max,omitempty"`
	Pattern   string       `json:"pattern,omitempty"`
	Enum      []string     `json:"enum,omitempty"`
	Sensitive bool         `json:"sensitive,omitempty"`
	Exception bool         `json:"exception,omitempty"`
	Fault     bool         `json:"fault,omitempty"`
}

// constrained reports whether the shape itself has bounds, a pattern or an enum.
func (s shape) constrained() bool {
	return s.Min != nil || s.Max != nil || s.Pattern != "" || len(s.Enum) > 0
}

type pages struct {
	Limit  string `json:"limit_key"`
	Input  string `json:"input_token"`
	Output string `json:"output_token"`
	More   string `json:"more_results"`
	Result string `json:"result_key"`
}

// ordered is a JSON object that preserves key order, which determines the field order of the
// generated structs.
type ordered[T any] struct {
	names []string
	by    map[string]T
}

// UnmarshalJSON implements [json.Unmarshaler].
func (o *ordered[T]) UnmarshalJSON(b []byte) error {
	if err := json.Unmarshal(b, &o.by); err != nil {
		return err
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	if _, err := dec.Token(); err != nil {
		return err
	}
	for dec.More() {
		name, err := dec.Token()
		if err != nil {
			return err
		}
		o.names = append(o.names, name.(string))
		var skipped json.RawMessage
		if err := dec.Decode(&skipped); err != nil {
			return err
		}
	}
	return nil
}

// MarshalJSON implements [json.Marshaler].
func (o ordered[T]) MarshalJSON() ([]byte, error) {
	var out bytes.Buffer
	out.WriteByte('{')
	for i, name := range o.names {
		if i > 0 {
			out.WriteByte(',')
		}
		fmt.Fprintf(&out, "%q:", name)
		value, err := compact(o.by[name])
		if err != nil {
			return nil, err
		}
		out.Write(value)
	}
	out.WriteByte('}')
	return out.Bytes(), nil
}

// IsZero lets omitzero omit an object that was absent from the source model.
func (o ordered[T]) IsZero() bool { return o.by == nil }

func (o ordered[T]) each(visit func(name string, value T)) {
	for _, name := range o.names {
		visit(name, o.by[name])
	}
}

// parseModel parses a service model and rejects features for which the generator would silently
// emit wrong code.
func parseModel(b []byte) (*model, error) {
	m := new(model)
	if err := json.Unmarshal(b, m); err != nil {
		return nil, err
	}
	if m.Metadata.Protocol != "json" || m.Metadata.JSONVersion != "1.1" || m.Metadata.SignatureVersion != "v4" {
		return nil, fmt.Errorf("protocol %s %s with signature %s is not supported",
			m.Metadata.Protocol, m.Metadata.JSONVersion, m.Metadata.SignatureVersion)
	}
	if err := m.checkReferences(); err != nil {
		return nil, err
	}
	uniform := pages{Limit: "Limit", Input: "Marker", Output: "NextMarker", More: "Truncated"}
	for name, p := range m.Pagination.by {
		p.Result = "" // the only field that may differ
		if p != uniform {
			return nil, fmt.Errorf("operation %s uses an unsupported pagination scheme", name)
		}
	}
	return m, nil
}

// checkReferences returns an error if an operation has no input, or if anything refers to a shape
// that the model does not define.
func (m *model) checkReferences() error {
	known := func(owner string, r *ref) error {
		if r == nil {
			return nil
		}
		if _, ok := m.Shapes.by[r.Shape]; !ok {
			return fmt.Errorf("%s references unknown shape %s", owner, r.Shape)
		}
		return nil
	}
	for name, op := range m.Operations.by {
		if op.Input == nil {
			return fmt.Errorf("operation %s has no input", name)
		}
		for _, r := range append([]ref{*op.Input}, op.Errors...) {
			if err := known(name, &r); err != nil {
				return err
			}
		}
		if err := known(name, op.Output); err != nil {
			return err
		}
	}
	for name, s := range m.Shapes.by {
		for _, r := range []*ref{s.Member, s.Key, s.Value} {
			if err := known(name, r); err != nil {
				return err
			}
		}
		for _, r := range s.Members.by {
			if err := known(name, &r); err != nil {
				return err
			}
		}
	}
	return nil
}

// importModel reduces AWS's model files to the content of model.json: only the fields that the
// generator uses, with one operation or shape per line.
func importModel(source, paginators string) ([]byte, error) {
	b, err := os.ReadFile(source)
	if err != nil {
		return nil, err
	}
	m := new(model)
	if err := json.Unmarshal(b, m); err != nil {
		return nil, err
	}
	if paginators != "" {
		b, err := os.ReadFile(paginators)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(b, m); err != nil {
			return nil, err
		}
	}
	return writeModel(m)
}

func writeModel(m *model) ([]byte, error) {
	var out bytes.Buffer
	meta, err := compact(m.Metadata)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(&out, "{\n\"metadata\": %s,\n", meta)
	for _, part := range []struct {
		name  string
		lines func(*bytes.Buffer) error
		end   string
	}{
		{"operations", m.Operations.lines, ","},
		{"shapes", m.Shapes.lines, ","},
		{"pagination", m.Pagination.lines, ""},
	} {
		fmt.Fprintf(&out, "%q: {\n", part.name)
		if err := part.lines(&out); err != nil {
			return nil, err
		}
		fmt.Fprintf(&out, "}%s\n", part.end)
	}
	out.WriteString("}\n")
	return out.Bytes(), nil
}

// lines writes each key and value of the object on its own line.
func (o ordered[T]) lines(out *bytes.Buffer) error {
	for i, name := range o.names {
		value, err := compact(o.by[name])
		if err != nil {
			return err
		}
		comma := ","
		if i == len(o.names)-1 {
			comma = ""
		}
		fmt.Fprintf(out, "  %q: %s%s\n", name, value, comma)
	}
	return nil
}

// compact is like json.Marshal without HTML escaping, which keeps <, > and & readable in patterns.
func compact(v any) ([]byte, error) {
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(out.Bytes(), []byte("\n")), nil
}
