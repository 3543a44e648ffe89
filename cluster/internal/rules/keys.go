package rules

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/ciphertext"
)

// keyRef is a key or alias as a request or a rule names it.
type keyRef struct {
	name            string // a key ID, or an alias name with its "alias/" prefix
	region, account string // empty unless given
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

// namedKeys returns the keys and aliases that a request body names, including the key in the header
// of a symmetric ciphertext.
func namedKeys(body []byte) (keys []keyRef) {
	for _, name := range []string{"KeyId", "AliasName", "TargetKeyId", "SourceKeyId", "DestinationKeyId"} {
		if v := stringField(body, name); len(v) > 0 && len(v) <= maxText {
			keys = append(keys, parseKey(string(v)))
		}
	}
	if raw, err := base64.StdEncoding.AppendDecode(nil, stringField(body, "CiphertextBlob")); err == nil {
		if blob, err := ciphertext.Parse(raw); err == nil {
			keys = append(keys, keyRef{name: blob.Key.KeyID, account: blob.Key.Account})
		}
	}
	return keys
}

// stringField returns the value of a top-level string field of a JSON object, or nil. Unlike
// json.Unmarshal it allocates only for a value with escapes, because it runs for every request. It
// does not validate the object.
func stringField(object []byte, name string) []byte {
	depth, isValue, wanted := 0, false, false
	for i := 0; i < len(object); i++ {
		switch object[i] {
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case ':':
			isValue = true
		case ',':
			isValue, wanted = false, false
		case '"':
			end := closingQuote(object, i)
			switch {
			case end < 0:
				return nil
			case depth != 1:
			case !isValue:
				wanted = string(unquote(object[i:end+1])) == name
			case wanted:
				return unquote(object[i : end+1])
			}
			i = end
		}
	}
	return nil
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
