// Package policy parses IAM policy documents and implements AWS's policy evaluation logic for key
// policies, identity policies, permissions boundaries, session policies, service control policies,
// trust policies and grants.
//
//	key, err := policy.Parse(text)           // err is a KMS API error
//	mine, err := policy.ParseIdentity(text)  // err names the line, statement and element
//	d := policy.Evaluate(&policy.Request{Principal: p, Action: "kms:Decrypt", Resource: r},
//		&policy.Policies{Resource: key, Identity: []policy.Attached{{"mine", mine}}, Grants: grants})
//	if !d.Allowed { … d.Message(request) … }
//
// The parsers reject unknown elements, so a misspelling cannot grant access. An explicit Deny
// always wins, and the order of statements and policies does not matter. [Explain] also reports the
// statements that almost matched. [Layout] formats a policy as GetKeyPolicy does.
//
// The package does no I/O and starts no goroutines. A Document is immutable and safe for concurrent
// use.
package policy

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// MaxBytes is the maximum size of a key policy.
const MaxBytes = 32768

// Size limits of IAM policies. MaxIAMChars excludes whitespace and equals AWS's largest policy
// quota, for a role's inline policies. MaxIAMBytes limits the raw input.
const (
	MaxIAMChars = 10240
	MaxIAMBytes = 131072
)

// Document is a parsed policy. A Document that was not returned by this package has no compiled
// rules, so it neither allows nor denies anything.
type Document struct {
	Version    string // empty if a key policy omits it
	ID         string
	Statements []Statement
	rules      []rule // compiled form of each statement
}

// Statement is one policy statement. At most one field is set in each of the pairs
// Principals/NotPrincipals, Actions/NotActions and Resources/NotResources. A statement with neither
// of the last pair applies to the resource that its policy is attached to.
type Statement struct {
	Sid           string
	Deny          bool // true if Effect is Deny, false if Allow
	Principals    []PrincipalRef
	NotPrincipals []PrincipalRef
	Actions       []string
	NotActions    []string
	Resources     []string // empty in trust policies, and for "*" in key policies
	NotResources  []string
	Conditions    []Condition
	Line          int // line number in the policy text
}

// ARNs yields each principal ARN in the policy, with the statement that contains it.
func (d *Document) ARNs() iter.Seq2[*Statement, string] {
	return func(yield func(*Statement, string) bool) {
		for i := range d.Statements {
			s := &d.Statements[i]
			for _, w := range slices.Concat(s.Principals, s.NotPrincipals) {
				if w.Type == "AWS" && strings.HasPrefix(w.Name, "arn:") && !yield(s, w.Name) {
					return
				}
			}
		}
	}
}

// BindIDs returns a copy of the document in which each principal ARN matches only the user or role
// with the unique ID id(arn). As in AWS, a re-created principal then loses its access. If id
// returns "", the ARN alone is matched.
func (d *Document) BindIDs(id func(arn string) string) *Document {
	bound := *d
	bound.rules = slices.Clone(d.rules)
	for i := range bound.rules {
		r := &bound.rules[i]
		r.principals = slices.Clone(r.principals)
		for j := range r.principals {
			if w := &r.principals[j]; w.form == formARN {
				w.id = id(w.name)
			}
		}
	}
	return &bound
}

// PrincipalRef is one entry in a Principal or NotPrincipal element. "*" is represented as {AWS, *}.
type PrincipalRef struct {
	Type string // AWS, Service, Federated or CanonicalUser
	Name string
}

// Condition is one operator of a condition block, applied to one condition key.
type Condition struct {
	Operator string // as written, such as ForAnyValue:StringLikeIfExists
	Key      string
	Values   []string // may be empty
}

// Default returns AWS's default key policy, which delegates access to the account's IAM policies.
func Default(partition, account string) string {
	return `{
  "Version" : "2012-10-17",
  "Id" : "key-default-1",
  "Statement" : [ {
    "Sid" : "Enable IAM User Permissions",
    "Effect" : "Allow",
    "Principal" : {
      "AWS" : "arn:` + partition + `:iam::` + account + `:root"
    },
    "Action" : "kms:*",
    "Resource" : "*"
  } ]
}`
}

// Parse parses a key policy. Errors are KMS API errors: LimitExceededException for an oversized
// policy, InvalidArnException for a malformed principal ARN, and MalformedPolicyDocumentException
// otherwise.
func Parse(text string) (*Document, error) {
	if len(text) > MaxBytes {
		return nil, kmsapi.Errorf(kmsapi.LimitExceededException, "The policy exceeds the limit of %d bytes.", MaxBytes)
	}
	for _, r := range text {
		if !allowedRune(r) {
			hint := withPrefix("; ", syntaxHint(string(r), 0))
			return nil, malformed("The policy contains the character %q, which is not allowed%s.", r, hint)
		}
	}
	doc, err := read(text, keyPolicyGrammar)
	if err != nil {
		var apiErr *kmsapi.Error
		if errors.As(err, &apiErr) {
			return nil, apiErr
		}
		return nil, malformed("%v.", strings.TrimSuffix(err.Error(), "."))
	}
	return doc, nil
}

var keyPolicyGrammar = grammar{key: true, principals: true}

// Diagnose validates a key policy like Parse, but returns a detailed error with a location instead
// of AWS's message. It returns nil for a valid policy.
func Diagnose(text string) error {
	if _, err := Parse(text); err == nil {
		return nil
	}
	if _, err := read(text, keyPolicyGrammar); err != nil {
		return err
	}
	_, err := Parse(text) // the policy is too long or has a forbidden character
	return err
}

// ParseIdentity parses a policy without principals: an identity policy, permissions boundary,
// session policy or service control policy. Errors include the location.
func ParseIdentity(text string) (*Document, error) {
	return readIAM(text, grammar{})
}

// ParseAWSManaged is like [ParseIdentity] for an AWS managed policy, to which customers' size quotas do not apply.
func ParseAWSManaged(text string) (*Document, error) {
	const maxBytes = 1 << 20
	if len(text) > maxBytes {
		return nil, fmt.Errorf("the policy exceeds the limit of %d bytes", maxBytes)
	}
	return read(text, grammar{})
}

// ParseTrust parses a role's trust policy. Errors include the location.
func ParseTrust(text string) (*Document, error) {
	return readIAM(text, grammar{principals: true, trust: true})
}

func readIAM(text string, g grammar) (*Document, error) {
	if len(text) > MaxIAMBytes {
		return nil, fmt.Errorf("the policy exceeds the limit of %d bytes", MaxIAMBytes)
	}
	counted := 0
	for _, r := range text {
		switch r {
		case ' ', '\t', '\n', '\r':
		default:
			counted++
		}
	}
	if counted > MaxIAMChars {
		return nil, fmt.Errorf("the policy exceeds the limit of %d characters without white space", MaxIAMChars)
	}
	return read(text, g)
}

// read parses, validates and compiles a policy document.
func read(text string, g grammar) (*Document, error) {
	root, err := parseJSON(text)
	if err != nil {
		return nil, awsMessage(fmt.Sprintf("The policy is not valid JSON: %v", err))
	}
	doc, err := g.document(root)
	if err != nil {
		return nil, err
	}
	for i := range doc.Statements {
		r, err := doc.Statements[i].compile(g, doc.Version == "2012-10-17")
		if err != nil {
			return nil, doc.Statements[i].located(i, err)
		}
		doc.rules = append(doc.rules, r)
	}
	return doc, nil
}

// withPrefix returns prefix+text, or "" if text is empty.
func withPrefix(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

// allowedRune reports whether a key policy may contain r: the XML 1.0 characters below U+0100.
// Invalid UTF-8 decodes as U+FFFD and is therefore rejected.
func allowedRune(r rune) bool {
	return r == '\t' || r == '\n' || r == '\r' || (' ' <= r && r <= 0xff)
}

// awsMessage is an error in AWS's wording, so it may be capitalized.
type awsMessage string

func (m awsMessage) Error() string { return string(m) }

func malformed(format string, args ...any) error {
	return kmsapi.Errorf(kmsapi.MalformedPolicyDocumentException, format, args...)
}
