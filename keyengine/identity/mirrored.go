package identity

import (
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/strictyaml"
)

// Mirrored reports whether an account was copied from another AWS emulator's IAM service. Such an
// account may have cycles of role trust. Key policies may also name principals that it lacks,
// because real AWS accounts contain service-linked roles that nobody creates in an emulator. Its
// access keys must be accepted only where the built-in development access keys are accepted.
func (d *Directory) Mirrored(accountID string) bool {
	return d != nil && d.accounts[accountID] != nil && d.accounts[accountID].mirrored
}

// WithMirrored adds to an identity file those mirrored accounts of the file stored that it does not define.
func WithMirrored(text, stored []byte) ([]byte, error) {
	next, err := Parse(text)
	if err != nil {
		return nil, err
	}
	var file struct{ Accounts []yaml.Node }
	_ = yaml.Unmarshal(stored, &file) // the mirror writes valid files
	var mirrored []*yaml.Node
	for i := range file.Accounts {
		var a struct {
			ID       string
			Mirrored bool
		}
		if file.Accounts[i].Decode(&a) == nil && a.Mirrored && next.accounts[a.ID] == nil {
			mirrored = append(mirrored, &file.Accounts[i])
		}
	}
	if len(mirrored) == 0 {
		return text, nil
	}

	text, err = strictyaml.Edit(text, func(root *yaml.Node) error {
		accounts := strictyaml.EnsureField(root, "accounts")
		accounts.Kind, accounts.Tag = yaml.SequenceNode, "" // the value may have been null
		accounts.Content = append(accounts.Content, mirrored...)
		return nil
	})
	if err == nil {
		_, err = Parse(text)
	}
	return text, err
}

// Revoked reports whether an account lists the access key under revokedAccessKeys.
func (d *Directory) Revoked(accessKeyID string) bool {
	if d == nil {
		return false
	}
	for _, a := range d.accounts {
		if slices.Contains(a.revoked, accessKeyID) {
			return true
		}
	}
	return false
}

// mirroredKeys returns the number of access keys in the accounts that were copied from another
// emulator; see [Directory.Mirrored].
func (d *Directory) mirroredKeys() (n int) {
	if d == nil {
		return 0
	}
	for _, a := range d.accounts {
		if a.mirrored {
			for _, u := range a.users {
				n += len(u.keys)
			}
		}
	}
	return n
}
