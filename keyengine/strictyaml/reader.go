package strictyaml

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/textfile"
)

const (
	maxFaults = 20 // problems that one error lists
	// maxCollected is the number of problems at which a Reader stops. Describing a problem costs far
	// more than reading a valid node.
	maxCollected = 1000
)

// Reader collects the problems of a file. The zero Reader is ready to use.
type Reader struct {
	faults    []fault
	documents map[*yaml.Node]string // JSON text of anchored nodes, shared by their aliases
}

// stopped reports whether the Reader has found so many problems that it skips the rest of the file.
func (r *Reader) stopped() bool { return len(r.faults) >= maxCollected }

// fault is what is wrong in a line.
type fault struct {
	line int
	text string
}

// Open parses a file of one document and returns its root. It rejects a file that is larger than
// most bytes or exceeds the alias budget, so callers can follow aliases without counting.
func (r *Reader) Open(file []byte, most int) (*yaml.Node, error) {
	if err := textfile.CheckSize(int64(len(file)), int64(most)); err != nil {
		return nil, err
	}
	text, err := Decode(file)
	if err != nil {
		return nil, err
	}
	if err := checkDirectives(text); err != nil {
		return nil, err
	}
	var root yaml.Node
	documents := yaml.NewDecoder(strings.NewReader(text))
	err = documents.Decode(&root)
	if errors.Is(err, io.EOF) {
		return nil, errors.New("line 1: the file is empty")
	}
	if err != nil {
		return nil, explain(text, err)
	}
	if err := checkAliases(&root, len(text)); err != nil {
		return nil, err
	}
	var second yaml.Node
	if err := documents.Decode(&second); !errors.Is(err, io.EOF) {
		r.FailAt(max(second.Line, 1), "the file holds more than one document")
	}
	return root.Content[0], nil
}

// Fail notes what is wrong with a node.
func (r *Reader) Fail(n *yaml.Node, format string, args ...any) { r.FailAt(n.Line, format, args...) }

// FailAt notes what is wrong in a line.
func (r *Reader) FailAt(line int, format string, args ...any) {
	if !r.stopped() {
		r.faults = append(r.faults, fault{line, fmt.Sprintf(format, args...)})
	}
}

// Err is all that is wrong, in the order of the lines; nil: nothing.
func (r *Reader) Err() error {
	slices.SortStableFunc(r.faults, func(a, b fault) int { return cmp.Compare(a.line, b.line) })
	var errs []error
	for i, f := range r.faults {
		if i == maxFaults {
			more := fmt.Errorf("and %d more", len(r.faults)-i)
			if r.stopped() {
				more = fmt.Errorf("%w; checking stopped at the limit of %d problems", more, maxCollected)
			}
			errs = append(errs, more)
			break
		}
		errs = append(errs, fmt.Errorf("line %d: %s", f.line, f.text))
	}
	return errors.Join(errs...)
}
