package audit

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// dateLayout is CloudTrail's time format for the expiration of STS credentials.
const dateLayout = "Jan 2, 2006, 3:04:05 PM"

// Records are encoded without encoding/json because field order matters and this code runs for
// every request.

// appendText appends s as a JSON string, with a fast path for strings that need no escaping.
func appendText(b []byte, s string) []byte {
	for i := range len(s) {
		if escaped[s[i]] {
			quoted, err := json.Marshal(s)
			if err != nil {
				panic(err) // marshaling a string cannot fail
			}
			return append(b, quoted...)
		}
	}
	b = append(b, '"')
	b = append(b, s...)
	return append(b, '"')
}

// escaped marks the bytes that may need escaping in a JSON string.
var escaped = func() (t [256]bool) {
	for c := range t {
		t[c] = c < ' ' || c > '~' || strings.ContainsRune(`"\\<>&`, rune(c))
	}
	return t
}()

func appendBool(b []byte, v bool) []byte { return strconv.AppendBool(b, v) }

func appendInt(b []byte, v int64) []byte { return strconv.AppendInt(b, v, 10) }

// appendMap appends m as a JSON object with sorted keys.
func appendMap(b []byte, m map[string]string) []byte {
	keys := make([]string, 0, 16)
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	b = append(b, '{')
	for i, k := range keys {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendText(b, k)
		b = append(b, ':')
		b = appendText(b, m[k])
	}
	return append(b, '}')
}

// object builds a JSON object incrementally.
type object struct{ b []byte }

// name writes a field name, preceded by a comma if needed.
func (o *object) name(name string) {
	if n := len(o.b); n > 0 && o.b[n-1] != '{' {
		o.b = append(o.b, ',')
	}
	o.b = append(o.b, '"')
	o.b = append(o.b, name...)
	o.b = append(o.b, '"', ':')
}

// text writes a string field, omitting it if value is empty.
func (o *object) text(name, value string) {
	if value != "" {
		o.name(name)
		o.b = appendText(o.b, value)
	}
}

func (o *object) boolean(name string, value bool) {
	o.name(name)
	o.b = appendBool(o.b, value)
}

func (o *object) number(name string, value int64) {
	o.name(name)
	o.b = appendInt(o.b, value)
}

// raw writes a field whose value is already JSON. An empty value is written as null.
func (o *object) raw(name string, value []byte) {
	o.name(name)
	if len(value) == 0 {
		value = []byte("null")
	}
	o.b = append(o.b, value...)
}

// initialBufSize is a buffer size in bytes that fits most parts of an audit record.
const initialBufSize = 256

// beginUnnamed opens an object without writing a field name.
func (o *object) beginUnnamed() { o.begin("") }

// begin opens an object, as the value of the field name unless that is empty.
func (o *object) begin(name string) {
	if o.b == nil {
		o.b = make([]byte, 0, initialBufSize)
	}
	if name != "" {
		o.name(name)
	}
	o.b = append(o.b, '{')
}

func (o *object) end() { o.b = append(o.b, '}') }
