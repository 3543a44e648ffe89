package stack

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/api/sigv4"
)

// account holds the IAM entities mirrored from the upstream emulator, in the format of the identity
// file.
type account struct {
	ID         string   `yaml:"id"`
	Mirrored   bool     `yaml:"mirrored"`
	Revoked    []string `yaml:"revokedAccessKeys,omitempty"`
	AWSManaged []entity `yaml:"awsManagedPolicies,omitempty"`
	Policies   []entity `yaml:"policies,omitempty"`
	Groups     []entity `yaml:"groups,omitempty"`
	Users      []entity `yaml:"users,omitempty"`
	Roles      []entity `yaml:"roles,omitempty"`
}

// entity is a policy, group, user or role. Only the fields of its kind are set.
type entity struct {
	Name        string            `yaml:"name"`
	Path        string            `yaml:"path,omitempty"`
	ID          string            `yaml:"id,omitempty"`
	Document    string            `yaml:"document,omitempty"`
	TrustPolicy string            `yaml:"trustPolicy,omitempty"`
	MaxSeconds  int               `yaml:"maxSessionSeconds,omitempty"`
	Tags        map[string]string `yaml:"tags,omitempty"`
	Groups      []string          `yaml:"groups,omitempty"`
	Policies    []string          `yaml:"policies,omitempty"`
	Inline      []entity          `yaml:"inlinePolicies,omitempty"`
	Boundary    string            `yaml:"permissionsBoundary,omitempty"`
	Keys        []accessKey       `yaml:"accessKeys,omitempty"`
}

// accessKey is an access key in an IAM response or in the identity file.
type accessKey struct {
	ID     string `xml:"AccessKeyId" yaml:"id"`
	Secret string `xml:"SecretAccessKey" yaml:"secret"`
	Status string `yaml:"-"`
}

// validate returns the parser's error for an identity file that contains only this account.
func (a account) validate() error {
	a.ID, a.Mirrored = sigv4.DevelopmentAccount, true
	text, err := yaml.Marshal(map[string][]account{"accounts": {a}})
	if err == nil {
		_, err = identity.Parse(text)
	}
	return err
}

var errDefinedByUser = errors.New("remove it from the file, and create its users and roles through IAM")

// mirroredAccounts returns the mirrored accounts of an identity file.
func mirroredAccounts(text []byte) []account {
	var file struct{ Accounts []account }
	_ = yaml.Unmarshal(text, &file) // the user's own accounts need not fit the type
	return slices.DeleteFunc(file.Accounts, func(a account) bool { return !a.Mirrored })
}

// policyARN returns the ARN of the managed policy to which an entity of the account refers.
func (a account) policyARN(reference string) string {
	for _, p := range a.Policies {
		if p.Name == reference {
			return "arn:aws:iam::" + a.ID + ":policy" + cmp.Or(p.Path, "/") + p.Name
		}
	}
	return reference // an AWS managed policy is referred to by its ARN
}

// replaceAccount replaces or adds an account in the YAML text of an identity file, which may be empty, and
// keeps the rest. update gets the existing account, or the zero value. Only an account that was mirrored
// from the backend emulator's IAM may be replaced; one that the user wrote yields errDefinedByUser.
func replaceAccount(text []byte, accountID string, update func(previous account) (account, error)) ([]byte, error) {
	text, err := strictyaml.Edit(text, func(root *yaml.Node) error {
		accounts := strictyaml.EnsureField(root, "accounts")
		accounts.Kind, accounts.Tag = yaml.SequenceNode, "" // the value may have been null
		at := slices.IndexFunc(accounts.Content, func(n *yaml.Node) bool {
			id := strictyaml.Field(n, "id")
			return id != nil && id.Value == accountID
		})
		var previous account
		if at < 0 {
			at = len(accounts.Content)
			accounts.Content = append(accounts.Content, new(yaml.Node))
		} else if err := accounts.Content[at].Decode(&previous); err != nil || !previous.Mirrored {
			return fmt.Errorf("the identity file defines account %s, which would be overwritten: %w",
				accountID, errDefinedByUser)
		}
		next, err := update(previous)
		if err != nil {
			return err
		}
		return accounts.Content[at].Encode(next)
	})
	if err != nil {
		return nil, err
	}
	if _, err := identity.Parse(text); err != nil {
		return nil, fmt.Errorf("the identity file would become invalid: %w", err)
	}
	return text, nil
}
