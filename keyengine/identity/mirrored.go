package identity

import "slices"

// Mirrored reports whether an account was copied from another AWS emulator's IAM service. Such an
// account may have cycles of role trust. Key policies may also name principals that it lacks,
// because real AWS accounts contain service-linked roles that nobody creates in an emulator. Its
// access keys must be accepted only where the built-in development access keys are accepted.
func (d *Directory) Mirrored(accountID string) bool {
	return d != nil && d.accounts[accountID] != nil && d.accounts[accountID].mirrored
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
