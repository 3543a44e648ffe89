package seed

import (
	"cmp"
	"encoding/json"
	"reflect"
	"regexp"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client/keyscan"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// translator rewrites values of the source account into values that a cluster accepts.
type translator struct {
	partition string
	from, to  string // account IDs; equal without --account
}

// servicePrincipal matches names such as dynamodb.us-east-1.amazonaws.com.
var servicePrincipal = regexp.MustCompile(`^[A-Za-z0-9-]+(?:\.[A-Za-z0-9-]+){2,}$`)

// arns replaces the account field of the ARNs in s.
func (t translator) arns(s string) string { return keyscan.ReplaceAccount(s, t.from, t.to) }

// keyPolicy is like [keyscan.ConvertPolicy], but returns nil for the default policy.
func (t translator) keyPolicy(document string) (translated *string, deleted []string) {
	if sameJSON(document, policy.Default(t.partition, t.from)) {
		return nil, nil
	}
	document, deleted = keyscan.ConvertPolicy(document, t.partition, t.from, t.to)
	return &document, deleted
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

// principal keeps a principal in the field in which ListGrants shows it. The exception is a service outside
// amazonaws.com, which CreateGrant accepts only in the service principal field.
func (t translator) principal(principal, service *string) (_, _ *string) {
	name := cmp.Or(text(service), text(principal))
	isPublic := strings.HasSuffix(strings.TrimSuffix(name, ".cn"), ".amazonaws.com")
	if servicePrincipal.MatchString(name) && (service != nil || !isPublic) {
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

func grantee(r *kmsapi.CreateGrantRequest) string {
	return cmp.Or(text(r.GranteePrincipal), text(r.GranteeServicePrincipal))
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
