package stack

// CloudFormation runs in the backend, so Meridian sees a stack only as a template. This file deals with the resources
// of a template that would not work as at AWS.

import (
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
)

// maxTemplateBytes is above CloudFormation's limit of 1 MB.
const maxTemplateBytes = 4 << 20

// checkTemplate rejects a request whose template would create a protection that Meridian cannot enforce, and warns of
// other KMS resources.
func (c *call) checkTemplate() error {
	template := []byte(c.form.Get("TemplateBody"))
	if u, err := url.Parse(c.form.Get("TemplateURL")); err == nil && u.Host != "" { // the CDK uploads its templates
		// Whatever its host, the URL is looked up in the backend's S3, which also reports an unusable one.
		get := lookup{service: "s3", method: http.MethodGet, host: u.Host, target: u.RequestURI()}
		_, template, _, _ = c.lookUp(get)
	}
	deploys := strings.HasPrefix(c.operation, "Create") || strings.HasPrefix(c.operation, "Update")
	if problem := c.unenforceable(template); deploys && problem != "" {
		return &serviceError{http.StatusBadRequest, "ValidationError", problem}
	}
	if bytes.Contains(template, []byte("AWS::KMS::")) {
		c.log.Warn("the template's AWS::KMS resources go to the emulator behind --forward-to, "+
			"so KMS requests will not find them; create keys and aliases with a seed file instead (docs/seed.md)",
			"stack", c.form.Get("StackName"))
	}
	return nil
}

// unenforceable describes the first resource of a template whose protection Meridian cannot enforce, or returns "".
//
// A key with a Condition passes, because the template of `cdk bootstrap` has one that it does not create by default.
// If the stack does create it, each use of it fails.
func (c *call) unenforceable(template []byte) string {
	root, err := new(strictyaml.Reader).Open(template, maxTemplateBytes) // JSON is YAML
	if err != nil {
		return "" // the backend reports it
	}
	resources := fieldAt(root, "Resources")
	for i := 0; i+1 < len(resources.Content); i += 2 {
		name, resource := resources.Content[i].Value, resources.Content[i+1]
		switch fieldAt(resource, "Type").Value {
		case "AWS::KMS::Key", "AWS::KMS::ReplicaKey":
			if c.EnforceKeys && fieldAt(resource, "Condition").IsZero() {
				return fmt.Sprintf("CloudFormation runs in the emulator behind --forward-to, so KMS would not find "+
					"the key %.255s, and --enforce-keys could not enforce it. "+
					"Create the key with a seed file or kms:CreateKey, and give the stack its ARN.", name)
			}
		case "AWS::IAM::User":
			if !fieldAt(resource, "Properties", "PermissionsBoundary").IsZero() {
				return fmt.Sprintf("The emulator behind --forward-to would drop the permissions boundary of the "+
					"user %.255s. Create the user with iam:CreateUser, or use a role.", name)
			}
		}
	}
	return ""
}

// fieldAt returns the value at a path of nested mappings, or a zero node.
func fieldAt(n *yaml.Node, path ...string) *yaml.Node {
	for _, name := range path {
		if n = strictyaml.Field(strictyaml.Resolve(n), name); n == nil {
			return new(yaml.Node)
		}
	}
	return strictyaml.Resolve(n)
}

// explainStackAlias replaces the backend's error for a template whose alias has no key in the same
// template. CloudFormation runs in the backend, so it cannot see Meridian's keys.
func (c *call) explainStackAlias(resp *http.Response) error {
	template := c.form.Get("TemplateBody")
	hasForeignAlias := strings.Contains(template, "AWS::KMS::Alias") && !strings.Contains(template, "AWS::KMS::Key")
	if !hasForeignAlias || resp.StatusCode < http.StatusBadRequest {
		return nil
	}
	body, err := peek(c.r.Context(), &resp.Body)
	if resp.StatusCode < http.StatusInternalServerError && !bytes.Contains(body, []byte("NotFound")) {
		return err
	}
	const message = "CloudFormation runs in the emulator behind --forward-to, " +
		"which cannot create an AWS::KMS::Alias for a key in Meridian. Create the alias with kms:CreateAlias."
	return &serviceError{http.StatusBadRequest, "ValidationError", message}
}
