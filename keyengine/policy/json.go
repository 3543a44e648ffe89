package policy

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// maxDepth limits JSON nesting. Valid policies are shallower.
const maxDepth = 8

const jsonSpace = " \t\r\n"

// object is a JSON object that preserves member order, so that errors and formatting are
// deterministic.
type object []member

type member struct {
	name  string
	value any // object, []any, string, json.Number, bool or nil
	line  int // 1-based line number of the name
}

// reader is a JSON decoder that tracks line numbers.
type reader struct {
	*json.Decoder
	text string
	seen int64 // byte offset up to which newlines have been counted
	line int
}

// currentLine returns the line number at the decoder's position.
func (r *reader) currentLine() int {
	now := r.InputOffset()
	r.line += strings.Count(r.text[r.seen:now], "\n")
	r.seen = now
	return r.line
}

// parseJSON parses one JSON value. Unlike json.Unmarshal, it treats names as case-sensitive and
// rejects duplicate names, which different parsers would interpret as different policies.
func parseJSON(text string) (any, error) {
	d := &reader{Decoder: json.NewDecoder(strings.NewReader(text)), text: text, line: 1}
	d.UseNumber()
	v, err := readValue(d, maxDepth)
	if err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if syntax := new(json.SyntaxError); errors.As(err, &syntax) {
			// Whether the decoder stops before or after a comma depends on the Go release.
			rest := strings.TrimLeft(text[min(int(d.InputOffset()), len(text)):], jsonSpace)
			rest = strings.TrimLeft(strings.TrimPrefix(rest, ","), jsonSpace)
			at := len(text) - len(rest)
			if advice := syntaxHint(text, at); advice != "" {
				return nil, fmt.Errorf("line %d: %s", 1+strings.Count(text[:at], "\n"), advice)
			}
		}
		return nil, fmt.Errorf("line %d: %w", d.currentLine(), err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON value")
	}
	return v, nil
}

// syntaxHint suggests a fix for a common JSON mistake at the given offset, such as a trailing comma
// or curly quotes. It returns "" if it recognizes none.
func syntaxHint(text string, at int) string {
	comma := strings.HasSuffix(strings.TrimRight(text[:at], jsonSpace), ",")
	switch r, _ := utf8.DecodeRuneInString(text[at:]); {
	case comma && (r == '}' || r == ']'):
		return fmt.Sprintf("remove the comma before %c", r)
	case strings.ContainsRune("'“”„‘’", r):
		return fmt.Sprintf(`use " instead of %c`, r)
	case r == '\u00a0':
		return "replace the no-break space with a space"
	case r == '\ufeff':
		return "remove the byte order mark: save the file as UTF-8 without BOM"
	case r == '/' || r == '#':
		return "remove the comment: JSON does not allow comments"
	case r == '`':
		return "remove the Markdown code fence"
	}
	return ""
}

func readValue(r *reader, depth int) (any, error) {
	t, err := r.Token()
	if err != nil {
		return nil, err
	}
	delim, ok := t.(json.Delim)
	switch {
	case !ok:
		return t, nil
	case depth == 0:
		return nil, errors.New("nested too deeply")
	case delim == '{':
		return readObject(r, depth-1)
	default:
		return readList(r, depth-1)
	}
}

func readObject(r *reader, depth int) (any, error) {
	o := object{}
	seen := map[string]struct{}{}
	for r.More() {
		t, err := r.Token()
		if err != nil {
			return nil, err
		}
		name := t.(string) // json.Decoder guarantees that object keys are strings
		if _, duplicate := seen[name]; duplicate {
			return nil, fmt.Errorf("%.64q occurs twice", name)
		}
		seen[name] = struct{}{}
		line := r.currentLine()
		v, err := readValue(r, depth)
		if err != nil {
			return nil, err
		}
		o = append(o, member{name, v, line})
	}
	_, err := r.Token() // consume the closing brace
	return o, err
}

func readList(r *reader, depth int) (any, error) {
	list := []any{}
	for r.More() {
		v, err := readValue(r, depth)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	_, err := r.Token() // consume the closing bracket
	return list, err
}
