package stack

import (
	"errors"
	"fmt"
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/strictyaml"
	"github.com/meridian-kms/meridian/region/sigv4"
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

// mirroredAccounts returns the IDs of the mirrored accounts in an identity file.
func mirroredAccounts(text []byte) (ids []string) {
	var file struct {
		Accounts []struct {
			ID       string
			Mirrored bool
		}
	}
	_ = yaml.Unmarshal(text, &file) // a file with mirrored accounts was written by replaceAccount
	for _, a := range file.Accounts {
		if a.Mirrored {
			ids = append(ids, a.ID)
		}
	}
	return ids
}

// replaceAccount replaces or adds an account in the YAML text of an identity file, which may be empty, and
// keeps the rest. update gets the existing account, or the zero value. Only an account that was mirrored
// from the backend emulator's IAM may be replaced; one that the user wrote yields errDefinedByUser.
func replaceAccount(text []byte, accountID string, update func(previous account) (account, error)) ([]byte, error) {
	decoded, err := strictyaml.Decode(text)
	if err != nil {
		return nil, err
	}
	var file yaml.Node
	if err := yaml.Unmarshal([]byte(decoded), &file); err != nil {
		return nil, err
	}
	if len(file.Content) == 0 {
		file = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	}
	accounts, err := accountList(file.Content[0])
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(accounts.Content, func(n *yaml.Node) bool {
		id := field(n, "id")
		return id != nil && id.Value == accountID
	})
	var previous account
	if at < 0 {
		at = len(accounts.Content)
		accounts.Content = append(accounts.Content, new(yaml.Node))
	} else {
		err := accounts.Content[at].Decode(&previous)
		if err != nil || !previous.Mirrored {
			return nil, fmt.Errorf("the identity file defines account %s, which would be overwritten: %w",
				accountID, errDefinedByUser)
		}
	}
	next, err := update(previous)
	if err != nil {
		return nil, err
	}
	if err := accounts.Content[at].Encode(next); err != nil {
		return nil, err
	}
	text, err = yaml.Marshal(&file)
	if err != nil {
		return nil, err
	}
	if _, err := identity.Parse(text); err != nil {
		return nil, fmt.Errorf("the identity file would become invalid: %w", err)
	}
	return text, nil
}

// accountList returns the "accounts" sequence of an identity file, which it adds to root if necessary.
func accountList(root *yaml.Node) (*yaml.Node, error) {
	if root.Kind != yaml.MappingNode {
		return nil, errors.New("the identity file must be a mapping")
	}
	accounts := field(root, "accounts")
	if accounts == nil {
		accounts = new(yaml.Node)
		root.Content = append(root.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: "accounts"}, accounts)
	}
	accounts.Kind, accounts.Tag = yaml.SequenceNode, "" // the value may have been null
	return accounts, nil
}

// field returns the value of a key in a YAML mapping, or nil.
func field(mapping *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return nil
}
