package keyscan

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/meridian-kms/meridian/keyengine/policy"
)

// DeletedAccount is the account ID in the placeholder ARNs that replace deleted principals. It is
// not the key's account, because for an account in the identity file, a policy may name only
// principals that exist.
const DeletedAccount = "999999999999"

var (
	// arnPrefix matches an ARN up to its account field, which it captures.
	arnPrefix = regexp.MustCompile(`\barn:[\w*?-]*:[\w*?-]*:[\w*?-]*:(\d{12})\b`)
	// jsonToken matches a JSON number or string. If the string is an object key, the match includes
	// the colon after it.
	jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"(?:\s*:)?|[\d.]+`)
	// accountField matches the names in a policy whose values are account IDs, such as kms:CallerAccount.
	accountField = regexp.MustCompile(`(?i)^"(?:AWS|\w+:\w*(?:Account|AccountId|Owner))"`)
	// uniqueID matches the ID that AWS shows in a policy in place of a deleted user or role.
	uniqueID = regexp.MustCompile(`^"A(?:ID|RO)A[A-Z0-9]{8,}"$`)
)

// ReplaceAccount replaces an account ID in the account field of the ARNs in s.
func ReplaceAccount(s, from, to string) string {
	return arnPrefix.ReplaceAllStringFunc(s, func(prefix string) string {
		if rest, ok := strings.CutSuffix(prefix, from); ok {
			return rest + to
		}
		return prefix
	})
}

// ConvertPolicy converts a policy from GetKeyPolicy in account from to a form that PutKeyPolicy accepts in account
// to. It also returns the unique IDs of deleted principals, which it has replaced with placeholders.
func ConvertPolicy(document, partition, from, to string) (converted string, deleted []string) {
	var name string
	document = jsonToken.ReplaceAllStringFunc(document, func(token string) string {
		switch value := strings.Trim(token, `"`); {
		case strings.HasSuffix(token, ":"):
			name = token
		case value == from && from != to && accountField.MatchString(name):
			return `"` + to + `"`
		case strings.HasPrefix(name, `"AWS"`) && uniqueID.MatchString(token):
			deleted = append(deleted, value)
			return fmt.Sprintf(`"arn:%s:iam::%s:user/deleted-%s"`, partition, DeletedAccount, value)
		}
		return escapeBeyondLatin1(ReplaceAccount(token, from, to))
	})
	// GetKeyPolicy adds indentation, which can take a policy over the size limit.
	if compact := new(bytes.Buffer); len(document) > policy.MaxBytes && json.Compact(compact, []byte(document)) == nil {
		document = compact.String()
	}
	return document, deleted
}

// escapeBeyondLatin1 replaces characters outside Latin-1, which a key policy may not contain
// literally, with JSON escapes.
func escapeBeyondLatin1(s string) string {
	var b strings.Builder
	for _, r := range s {
		if r <= unicode.MaxLatin1 {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}
