package seed

import (
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// Limits on the grants of one key.
const (
	maxGrants     = keyengine.MaxGrantsPerKey
	maxOperations = 50
	maxContext    = 8 // encryption context pairs per constraint, as in AWS
)

// grants returns a parser for a list of grants. A grant has the fields of CreateGrant, with
// Constraints flattened into the top level.
func (r *reader) grants(into *[]*kmsapi.CreateGrantRequest) func(*yaml.Node) {
	return func(n *yaml.Node) {
		r.List(n, "grants", maxGrants, func(n *yaml.Node) { *into = append(*into, r.grant(n)) })
	}
}

// grant parses and validates one grant.
func (r *reader) grant(n *yaml.Node) *kmsapi.CreateGrantRequest {
	g := new(kmsapi.CreateGrantRequest)
	c := new(kmsapi.GrantConstraints)
	addOperation := func(n *yaml.Node) {
		var name string
		r.Text(&name)(n)
		g.Operations = append(g.Operations, kmsapi.GrantOperation(name))
	}
	r.Fields(n, "a grant", strictyaml.Members{
		"name":                     strictyaml.Optional(&r.Reader, &g.Name),
		"granteePrincipal":         strictyaml.Optional(&r.Reader, &g.GranteePrincipal),
		"granteeServicePrincipal":  strictyaml.Optional(&r.Reader, &g.GranteeServicePrincipal),
		"retiringPrincipal":        strictyaml.Optional(&r.Reader, &g.RetiringPrincipal),
		"retiringServicePrincipal": strictyaml.Optional(&r.Reader, &g.RetiringServicePrincipal),
		"encryptionContextEquals":  r.encryptionContext(&c.EncryptionContextEquals),
		"encryptionContextSubset":  r.encryptionContext(&c.EncryptionContextSubset),
		"sourceArn":                strictyaml.Optional(&r.Reader, &c.SourceArn),
		"operations":               func(n *yaml.Node) { r.List(n, "operations", maxOperations, addOperation) },
	})
	if c.EncryptionContextEquals != nil || c.EncryptionContextSubset != nil || c.SourceArn != nil {
		g.Constraints = c
	}
	g.KeyId = new("key") // placeholder to pass validation
	if err := kmsapi.Validate(g); err != nil {
		r.Fail(n, "%s", strings.TrimSpace(err.Error()))
	}
	return g
}

// encryptionContext returns a parser for an encryption context. *into stays nil if the context is empty.
func (r *reader) encryptionContext(into *map[string]string) func(*yaml.Node) {
	return r.Pairs("an encryption context", maxContext, func(_ *yaml.Node, name, value string) {
		if *into == nil {
			*into = map[string]string{}
		}
		(*into)[name] = value
	})
}
