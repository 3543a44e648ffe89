package strictyaml

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/textfile"
)

const (
	maxReported = 20 // maximum number of problems listed in one error
	// maxCollected is the number of problems at which a Reader stops. Describing a problem costs far
	// more than reading a valid node.
	maxCollected = 1000
)

// Reader parses a YAML file and collects validation errors. The zero value is ready to use.
type Reader struct {
	problems  []problem
	documents map[*yaml.Node]string // JSON text of anchored nodes, shared by their aliases
}

// stopped reports whether the Reader has found so many problems that it skips the rest of the file.
func (r *Reader) stopped() bool { return len(r.problems) >= maxCollected }

// problem is a validation error at a line of the file.
type problem struct {
	line int
	text string
}

// Open parses a single-document YAML file and returns its root. It rejects a file that is larger than
// limit bytes or exceeds the alias budget, so callers can follow aliases without counting. A second
// document is not returned as an error, but recorded in r with the file's other problems.
func (r *Reader) Open(file []byte, limit int) (*yaml.Node, error) {
	if err := textfile.CheckSize(int64(len(file)), int64(limit)); err != nil {
		return nil, err
	}
	text, err := Decode(file)
	if err != nil {
		return nil, err
	}
	if err := checkDirectives(text); err != nil {
		return nil, err
	}
	if err := checkDensity(text); err != nil {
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

// Fail records a validation error at a node's line.
func (r *Reader) Fail(n *yaml.Node, format string, args ...any) { r.FailAt(n.Line, format, args...) }

// FailAt records a validation error at the given line.
func (r *Reader) FailAt(line int, format string, args ...any) {
	if !r.stopped() {
		r.problems = append(r.problems, problem{line, fmt.Sprintf(format, args...)})
	}
}

// Err returns the recorded errors in line order, or nil if there are none.
func (r *Reader) Err() error {
	slices.SortStableFunc(r.problems, func(a, b problem) int { return cmp.Compare(a.line, b.line) })
	var errs []error
	for i, f := range r.problems {
		if i == maxReported {
			more := fmt.Errorf("and %d more", len(r.problems)-i)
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
