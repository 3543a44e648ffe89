// Package arn parses and formats KMS key IDs, alias names, and the ARNs of keys, aliases and IAM
// principals.
//
// Parse validates every field, and formatting its result reproduces the input. The package does not
// check whether a key exists or which forms an operation accepts.
//
//	id, err := arn.Parse(keyID)
//	if err != nil { … not a key ID, key ARN, alias name or alias ARN … }
//	switch id.Form { case arn.KeyID: … }
//
// The package does no I/O and starts no goroutines.
package arn

import (
	"errors"
	"strings"
)

// maxBytes is the maximum input length for Parse, equal to the limit of KMS's KeyId parameter.
const maxBytes = 2048

const (
	service     = "kms"  // service field of key and alias ARNs
	keyResource = "key/" // prefix of the resource field in a key ARN
)

// Errors returned by Parse. Callers use them to choose the KMS exception.
var (
	ErrName = errors.New("neither a key id nor an alias name") // the input is too long or does not start with "arn:"
	ErrARN  = errors.New("malformed arn")                      // the input starts with "arn:" but is invalid
)

// Form is one of the four ways to identify a key in a KeyId parameter.
type Form uint8

// Forms of a key identifier.
const (
	Malformed Form = iota
	KeyID          // 1234abcd-… or mrk-…
	KeyARN         // arn:aws:kms:…:key/…
	AliasName      // alias/…
	AliasARN       // arn:aws:kms:…:alias/…
)

var formNames = [...]string{"malformed", "key id", "key ARN", "alias name", "alias ARN"}

func (f Form) String() string {
	if int(f) < len(formNames) {
		return formNames[f]
	}
	return formNames[Malformed]
}

// IsAlias reports whether f is an alias name or alias ARN.
func (f Form) IsAlias() bool { return f == AliasName || f == AliasARN }

// IsARN reports whether f is a key ARN or alias ARN.
func (f Form) IsARN() bool { return f == KeyARN || f == AliasARN }

// Name is a parsed key identifier. Partition, Region and Account are set only for ARNs. ID is the
// key ID or the alias name, including its "alias/" prefix.
type Name struct {
	Form      Form
	Partition string
	Region    string
	Account   string
	ID        string
}

// Key converts n to a key ARN. The result is valid only if n.Form is KeyARN.
func (n Name) Key() Key { return Key{n.Partition, n.Region, n.Account, n.ID} }

// Alias converts n to an alias ARN. The result is valid only if n.Form is AliasARN.
func (n Name) Alias() Alias { return Alias{n.Partition, n.Region, n.Account, n.ID} }

// String formats the identifier as it was passed to Parse.
func (n Name) String() string {
	switch n.Form {
	case KeyARN:
		return n.Key().String()
	case AliasARN:
		return n.Alias().String()
	}
	return n.ID
}

// Key is a parsed key ARN.
type Key struct{ Partition, Region, Account, ID string }

// String formats the ARN.
func (k Key) String() string { return format(k.Partition, k.Region, k.Account, keyResource, k.ID) }

// Alias is a parsed alias ARN. Name includes the "alias/" prefix.
type Alias struct{ Partition, Region, Account, Name string }

// String formats the ARN.
func (a Alias) String() string { return format(a.Partition, a.Region, a.Account, "", a.Name) }

// Parse parses a KeyId parameter. On failure it returns a Malformed Name and ErrName or ErrARN.
func Parse(s string) (Name, error) {
	switch {
	case len(s) > maxBytes:
		return Name{}, ErrName
	case strings.HasPrefix(s, "arn:"):
		return parseARN(s)
	case ValidAliasName(s):
		return Name{Form: AliasName, ID: s}, nil
	case ValidKeyID(s):
		return Name{Form: KeyID, ID: s}, nil
	}
	return Name{}, ErrName
}

// ParseKey parses a key ARN. It returns ErrARN for any other input.
func ParseKey(s string) (Key, error) {
	n, err := Parse(s)
	if err != nil || n.Form != KeyARN {
		return Key{}, ErrARN
	}
	return n.Key(), nil
}

// parseARN parses arn:partition:kms:region:account:resource. It splits only at the first five
// colons, because alias names may contain colons.
func parseARN(s string) (Name, error) {
	var part [5]string
	for i := range part {
		var found bool
		part[i], s, found = strings.Cut(s, ":")
		if !found {
			return Name{}, ErrARN
		}
	}
	if part[2] != service {
		return Name{}, ErrARN
	}
	n := Name{Partition: part[1], Region: part[3], Account: part[4]}
	if !ValidRegion(n.Region) || PartitionOf(n.Region) != n.Partition || !ValidAccount(n.Account) {
		return Name{}, ErrARN
	}
	if id, ok := strings.CutPrefix(s, keyResource); ok && ValidKeyID(id) {
		n.Form, n.ID = KeyARN, id
		return n, nil
	}
	if ValidAliasName(s) {
		n.Form, n.ID = AliasARN, s
		return n, nil
	}
	return Name{}, ErrARN
}

func format(partition, region, account, kind, id string) string {
	return "arn:" + partition + ":" + service + ":" + region + ":" + account + ":" + kind + id
}
