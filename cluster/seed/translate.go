package seed

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// translator rewrites values of the source account into values that a cluster accepts.
type translator struct {
	partition string
	from, to  string // account IDs; equal without --account
}

// deletedAccount is the account ID in the placeholder ARNs that replace deleted principals. It is
// not the key's account, because for an account in the identity file, a policy may name only
// principals that exist.
const deletedAccount = "999999999999"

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
	// servicePrincipal matches names such as dynamodb.us-east-1.amazonaws.com.
	servicePrincipal = regexp.MustCompile(`^[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+){2,}$`)
)

// arns replaces the account field of the ARNs in s.
func (t translator) arns(s string) string {
	return arnPrefix.ReplaceAllStringFunc(s, func(prefix string) string {
		if rest, ok := strings.CutSuffix(prefix, t.from); ok {
			return rest + t.to
		}
		return prefix
	})
}

// keyPolicy converts a policy from GetKeyPolicy to a form that PutKeyPolicy accepts, or returns nil
// for the default policy. It also returns the unique IDs of deleted principals, which it has
// replaced with placeholders.
func (t translator) keyPolicy(document string) (translated *string, deleted []string) {
	if sameJSON(document, policy.Default(t.partition, t.from)) {
		return nil, nil
	}
	var name string
	document = jsonToken.ReplaceAllStringFunc(document, func(token string) string {
		switch value := strings.Trim(token, `"`); {
		case strings.HasSuffix(token, ":"):
			name = token
		case value == t.from && t.from != t.to && accountField.MatchString(name):
			return `"` + t.to + `"`
		case strings.HasPrefix(name, `"AWS"`) && uniqueID.MatchString(token):
			deleted = append(deleted, value)
			return fmt.Sprintf(`"arn:%s:iam::%s:user/deleted-%s"`, t.partition, deletedAccount, value)
		}
		return escapeBeyondLatin1(t.arns(token))
	})
	// GetKeyPolicy adds indentation, which can take a policy over the size limit.
	if compact := new(bytes.Buffer); len(document) > policy.MaxBytes && json.Compact(compact, []byte(document)) == nil {
		document = compact.String()
	}
	return &document, deleted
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

func sameJSON(a, b string) bool {
	var x, y any
	return json.Unmarshal([]byte(a), &x) == nil && json.Unmarshal([]byte(b), &y) == nil && reflect.DeepEqual(x, y)
}

// grant returns the request that recreates a listed grant.
func (t translator) grant(g *kmsapi.GrantListEntry) *kmsapi.CreateGrantRequest {
	in := &kmsapi.CreateGrantRequest{Name: optional[string](text(g.Name)), Operations: g.Operations}
	in.GranteePrincipal, in.GranteeServicePrincipal = t.principal(g.GranteePrincipal, g.GranteeServicePrincipal)
	in.RetiringPrincipal, in.RetiringServicePrincipal = t.principal(g.RetiringPrincipal, g.RetiringServicePrincipal)
	if c := g.Constraints; c != nil {
		in.Constraints = &kmsapi.GrantConstraints{
			EncryptionContextEquals: t.context(c.EncryptionContextEquals),
			EncryptionContextSubset: t.context(c.EncryptionContextSubset),
			SourceArn:               optional[string](t.arns(text(c.SourceArn))),
		}
	}
	return in
}

// principal moves a service from the principal field, where ListGrants may show it, to the service
// principal field, where CreateGrant expects it.
func (t translator) principal(principal, service *string) (_, _ *string) {
	name := cmp.Or(text(service), text(principal))
	if servicePrincipal.MatchString(name) {
		return nil, &name
	}
	return optional[string](t.arns(name)), nil
}

func (t translator) context(pairs map[string]string) map[string]string {
	translated := make(map[string]string, len(pairs))
	for name, value := range pairs {
		translated[name] = t.arns(value)
	}
	return translated
}

func grantee(g *kmsapi.CreateGrantRequest) string {
	return cmp.Or(text(g.GranteePrincipal), text(g.GranteeServicePrincipal))
}

// text returns an optional string of the API, or "" if it is absent.
func text[T ~string](p *T) string {
	if p == nil {
		return ""
	}
	return string(*p)
}

// optional is the inverse of text.
func optional[T ~string](s string) *T {
	if s == "" {
		return nil
	}
	return new(T(s))
}
