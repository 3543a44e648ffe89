package keyengine

import (
	"maps"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// encryptionContext returns the encryption context to authorize: the override in
// a.EncryptionContext if set, otherwise the request's.
func (a *AuthRequest) encryptionContext(op string) map[string]string {
	if a.EncryptionContext != nil {
		return a.EncryptionContext
	}
	return encryptionContext(op, a.Input)
}

// encryptionContext returns the request's encryption context for the permission op. For CreateGrant
// it returns the pairs in the grant's constraints.
func encryptionContext(op string, in kmsapi.Input) map[string]string {
	create, ok := in.(*kmsapi.CreateGrantRequest)
	if !ok {
		return kmsapi.Member[map[string]string](in, fieldFor(op, "EncryptionContext"))
	}
	if create.Constraints == nil {
		return nil
	}
	all := maps.Clone(create.Constraints.EncryptionContextSubset)
	if all == nil {
		return create.Constraints.EncryptionContextEquals
	}
	maps.Copy(all, create.Constraints.EncryptionContextEquals)
	return all
}

// ReEncrypt requires one permission on the source key and another on the destination key.
const (
	reEncryptFrom = "ReEncryptFrom"
	reEncryptTo   = "ReEncryptTo"
)

// fieldFor returns the request field name for a permission, adding the Source or Destination prefix
// for ReEncrypt.
func fieldFor(permission, name string) string {
	switch permission {
	case reEncryptFrom:
		return "Source" + name
	case reEncryptTo:
		return "Destination" + name
	}
	return name
}

// operationOf returns the API operation that a permission guards.
func operationOf(permission string) string {
	if permission == reEncryptFrom || permission == reEncryptTo {
		return "ReEncrypt"
	}
	return permission
}

// childOf returns the grant that a CreateGrant request asks for, not yet validated, so that it can
// be compared with the grant that authorizes the caller (the parent). It returns nil for other
// requests.
func childOf(op string, in kmsapi.Input) *Grant {
	create, ok := in.(*kmsapi.CreateGrantRequest)
	if !ok || op != "CreateGrant" {
		return nil
	}
	child := new(Grant)
	for _, operation := range create.Operations {
		child.Operations = append(child.Operations, string(operation))
	}
	if create.Constraints != nil {
		child.Equals = pairsOf(create.Constraints.EncryptionContextEquals)
		child.Subset = pairsOf(create.Constraints.EncryptionContextSubset)
		child.SourceARN = val(create.Constraints.SourceArn)
	}
	return child
}
