package rules

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// keyRef is a key or alias as a request or a rule names it.
type keyRef struct {
	name            string // a key ID, or an alias name with its "alias/" prefix
	region, account string // empty unless given
	isDestination   bool   // of a ReEncrypt
}

func parseKey(s string) keyRef {
	if p := strings.SplitN(s, ":", 6); len(p) == 6 && p[0] == "arn" {
		return keyRef{name: strings.TrimPrefix(p[5], "key/"), region: p[3], account: p[4]}
	}
	return keyRef{name: s}
}

var keyName = regexp.MustCompile(`^(alias/[\w/:-]+|mrk-[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12})$`)

func (k keyRef) valid() bool   { return keyName.MatchString(k.name) }
func (k keyRef) isAlias() bool { return strings.HasPrefix(k.name, "alias/") }

// Fields holds the fields of a request body that the gateway uses. A field is nil if it is absent or
// not a string. The values may point into the body.
type Fields struct {
	KeyID, AliasName, ReplicaRegion []byte

	targetKeyID, sourceKeyID, destinationKeyID []byte
	ciphertext                                 []byte // base64
	marker                                     []byte
}

// ParseFields extracts the top-level string fields that [Fields] holds from a JSON object, in one pass. As
// in a node's parser, the last of repeated fields wins. Unlike json.Unmarshal it allocates only for a
// string with escapes, because it runs for every request. It does not validate the object.
func ParseFields(object []byte) (f Fields) {
	var name []byte // of the top-level field being read; nil between fields
	depth := 0
	for i := 0; i < len(object); i++ {
		switch object[i] {
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case ',':
			name = nil
		case '"':
			end := closingQuote(object, i)
			switch {
			case end < 0: // an unterminated string
				return f
			case depth != 1: // a string in a nested value
			case name == nil:
				name = unquote(object[i : end+1])
			default:
				if field := f.byName(name); field != nil {
					*field = unquote(object[i : end+1])
				}
			}
			i = end
		}
	}
	return f
}

func (f *Fields) byName(name []byte) *[]byte {
	switch string(name) {
	case "KeyId":
		return &f.KeyID
	case "AliasName":
		return &f.AliasName
	case "ReplicaRegion":
		return &f.ReplicaRegion
	case "TargetKeyId":
		return &f.targetKeyID
	case "SourceKeyId":
		return &f.sourceKeyID
	case "DestinationKeyId":
		return &f.destinationKeyID
	case "Marker":
		return &f.marker
	case "CiphertextBlob":
		return &f.ciphertext
	}
	return nil
}

// keys returns the keys and aliases that the request names, including the key in the header of a
// symmetric ciphertext.
func (f *Fields) keys() (keys []keyRef) {
	named := [][]byte{f.KeyID, f.AliasName, f.targetKeyID, f.sourceKeyID, f.destinationKeyID}
	for i, v := range named {
		if len(v) > 0 && len(v) <= maxText {
			key := parseKey(string(v))
			key.isDestination = i == len(named)-1
			keys = append(keys, key)
		}
	}
	if key, ok := f.ciphertextKey(); ok {
		keys = append(keys, key)
	}
	return keys
}

// ciphertextKey returns the key in the header of the request's symmetric ciphertext, if it has one.
func (f *Fields) ciphertextKey() (keyRef, bool) {
	raw, err := base64.StdEncoding.AppendDecode(nil, f.ciphertext)
	if err != nil {
		return keyRef{}, false
	}
	blob, err := ciphertext.Parse(raw)
	if err != nil {
		return keyRef{}, false
	}
	return keyRef{name: blob.Key.KeyID, account: blob.Key.Account}, true
}

// takesKey reports whether a request of the operation can have a field in which keys finds one.
func takesKey(op *kmsapi.Operation) bool {
	input := reflect.TypeOf(op.New()).Elem()
	return slices.ContainsFunc([]string{"KeyId", "AliasName", "CiphertextBlob"}, func(name string) bool {
		_, ok := input.FieldByName(name)
		return ok
	})
}

// closingQuote returns the index of the quote that ends the JSON string at text[start], or -1.
func closingQuote(text []byte, start int) int {
	for i := start; ; {
		n := bytes.IndexByte(text[i+1:], '"')
		if n < 0 {
			return -1
		}
		i += n + 1
		backslashes := 0
		for text[i-1-backslashes] == '\\' {
			backslashes++
		}
		if backslashes%2 == 0 {
			return i
		}
	}
}

func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1]
	}
	var s string
	if json.Unmarshal(quoted, &s) != nil {
		return nil
	}
	return []byte(s)
}
