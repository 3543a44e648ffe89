// Package shorthand parses the AWS CLI's shorthand for the lists, maps and structures in a scenario's requests:
//
//	[Encrypt,Decrypt]
//	TagKey=team,TagValue=payments
//	{EncryptionContextSubset={app=orders}}
//
// The field's type decides how the text is read, so the outermost brackets are optional. Every value inside such a
// field of the KMS API is a string or a blob, so no number or Boolean is ever inferred.
package shorthand

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
)

// maxDepth limits the nesting of a value. The KMS API needs two levels.
const maxDepth = 8

var blobType = reflect.TypeFor[[]byte]()

// Applies reports whether t is a list, a map or a structure.
func Applies(t reflect.Type) bool {
	kind := indirect(t).Kind()
	return IsList(t) || kind == reflect.Map || kind == reflect.Struct
}

// IsList reports whether t is a list. A blob is not one.
func IsList(t reflect.Type) bool { return t.Kind() == reflect.Slice && t != blobType }

// Form shows how a value of type t is written, such as [{TagKey=VALUE,TagValue=VALUE},…].
func Form(t reflect.Type) string {
	t = indirect(t)
	switch {
	case IsList(t):
		return "[" + Form(t.Elem()) + ",…]"
	case t.Kind() == reflect.Map:
		return "{KEY=" + Form(t.Elem()) + ",…}"
	case t.Kind() == reflect.Struct:
		var fields []string
		for f := range t.Fields() {
			fields = append(fields, f.Name+"="+Form(f.Type))
		}
		return "{" + strings.Join(fields, ",") + "}"
	}
	return "VALUE"
}

// Parse parses text as a value of type t, and returns it as decoded JSON. A variable can stand for any part of the
// value, and is returned as its name. The text may have several trimmed lines, but only quotes can continue a string.
func Parse(text string, t reflect.Type) (any, error) {
	p := &parser{rest: text}
	v, err := p.value(t, 0)
	if err != nil {
		return nil, err
	}
	if strings.TrimSpace(p.rest) != "" {
		return nil, p.unexpected("the end of the value")
	}
	return v, nil
}

type parser struct {
	rest string // the unread text
}

func (p *parser) value(t reflect.Type, depth int) (any, error) {
	t = indirect(t)
	switch {
	case depth > maxDepth:
		return nil, fmt.Errorf("the value is nested more than %d levels deep", maxDepth)
	case t == blobType:
		return p.blob()
	case !Applies(t):
		return p.scalar(valueEnd)
	case IsList(t):
		return p.list(t.Elem(), depth)
	case language.IsVariable(strings.TrimSpace(p.upTo(valueEnd))):
		return p.scalar(valueEnd)
	}
	return p.object(t, depth)
}

func (p *parser) list(element reflect.Type, depth int) (any, error) {
	list := []any{}
	err := p.sequence("[", "]", func() error {
		v, err := p.value(element, depth+1)
		list = append(list, v)
		return err
	})
	return list, err
}

// object parses a map or a structure.
func (p *parser) object(t reflect.Type, depth int) (any, error) {
	object := map[string]any{}
	err := p.sequence("{", "}", func() error {
		name, err := p.scalar(valueEnd + "=")
		if err != nil {
			return err
		}
		separator := "="
		if p.startsWith(":") { // after a quoted name, as in JSON that is part of the value or has a bare variable
			separator = ":"
		}
		if err := p.consume(separator); err != nil {
			return err
		}
		if _, repeated := object[name]; repeated {
			return fmt.Errorf("%q appears twice", name)
		}
		valueType, err := typeOfEntry(t, name)
		if err != nil {
			return err
		}
		if !Applies(valueType) && p.atEntryOnNextLine() {
			return missingComma(name + separator)
		}

		braced := p.startsWith("{")
		firstKey := strings.Trim(p.upTo("="), " \n\"'")
		object[name], err = p.value(valueType, depth+1)
		if err != nil || braced {
			return err
		}
		return checkUnbraced(t, name, firstKey, object[name])
	})
	return object, err
}

// sequence calls item for each of the comma-separated items, which may be in brackets.
func (p *parser) sequence(opening, closing string, item func() error) error {
	if !p.startsWith(opening) {
		return p.items(item)
	}
	p.skip(opening)
	if !p.startsWith(closing) {
		if err := p.items(item); err != nil {
			return err
		}
	}
	return p.consume(closing)
}

func (p *parser) items(item func() error) error {
	for {
		if p.rest == "" || p.startsWith(",") || p.startsWith("]") || p.startsWith("}") {
			return p.unexpected("an entry")
		}
		if p.atComment() {
			return ErrComment
		}
		if err := item(); err != nil {
			return err
		}
		if !p.startsWith(",") {
			return nil
		}
		p.skip(",")
	}
}

// valueEnd lists the characters that end an unquoted value.
const valueEnd = ",[]{}"

// scalar parses a JSON string, text in single quotes, or the text before the next of the characters in end.
func (p *parser) scalar(end string) (string, error) {
	switch {
	case p.startsWith(`"`):
		var text string
		decoder := json.NewDecoder(strings.NewReader(p.rest))
		if err := decoder.Decode(&text); err != nil {
			return "", fmt.Errorf("invalid string: %w", err)
		}
		p.rest = p.rest[decoder.InputOffset():]
		return text, nil
	case p.startsWith("'"):
		p.skip("'")
		text, rest, closed := strings.Cut(p.rest, "'")
		if !closed {
			return "", errors.New("a single quote is not closed")
		}
		p.rest = rest
		return strings.ReplaceAll(text, "\n", " "), nil
	}
	text := p.upTo(end)
	if err := p.checkUnquoted(len(text)); err != nil {
		return "", err
	}
	p.rest = p.rest[len(text):]
	return strings.TrimSpace(text), nil
}

func (p *parser) blob() (any, error) {
	text, err := p.scalar(valueEnd)
	if strings.HasPrefix(text, language.Text) {
		return language.Literal(text), err
	}
	return text, err
}

// upTo returns the unread text before the next of the characters in end.
func (p *parser) upTo(end string) string {
	if i := strings.IndexAny(p.rest, end); i >= 0 {
		return p.rest[:i]
	}
	return p.rest
}

func (p *parser) startsWith(token string) bool {
	return strings.HasPrefix(strings.TrimSpace(p.rest), token)
}

func (p *parser) skip(token string) { p.rest = strings.TrimPrefix(strings.TrimSpace(p.rest), token) }

// consume skips a token that must come next.
func (p *parser) consume(token string) error {
	if !p.startsWith(token) {
		return p.unexpected(`"` + token + `"`)
	}
	p.skip(token)
	return nil
}

func (p *parser) unexpected(want string) error {
	if p.rest == "" {
		return fmt.Errorf("expected %s at the end", want)
	}
	if p.atComment() {
		return ErrComment
	}
	return fmt.Errorf("expected %s before %.20q", want, p.rest)
}

// typeOfEntry returns the type of a map's values, or of a structure's named field.
func typeOfEntry(t reflect.Type, name string) (reflect.Type, error) {
	if t.Kind() == reflect.Map {
		return t.Elem(), nil
	}
	var names []string
	for f := range t.Fields() {
		if f.Name == name {
			return f.Type, nil
		}
		names = append(names, f.Name)
	}
	return nil, language.Unknown("field", name, names)
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}
