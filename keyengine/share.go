package keyengine

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// This file handles keys shared through AWS Resource Access Manager (RAM). Shares are not part of
// the engine's state; each request supplies them in its AuthRequest.

// Shares provides the AWS RAM resource shares between accounts. A share may name keys that do not
// exist.
type Shares interface {
	// SharedPolicy returns the AWS_RAM policy of the key with the given ARN, as text and parsed.
	// The document is nil if the key is not shared.
	SharedPolicy(key string) (text string, document *policy.Document)
	// SharedWith returns the sorted ARNs of other accounts' keys that are shared with account.
	SharedWith(account string) []string
}

// Values of the ListKeys parameter ResourceOwners.
const (
	ownersSelf = "SELF"
	ownersRAM  = "OTHER_ACCOUNTS_VIA_RAM"
)

// sharedPolicy returns the key's AWS_RAM policy, or a nil document if it has none. AWS managed keys
// are never shared.
func (t *target) sharedPolicy(a *AuthRequest) (text string, document *policy.Document) {
	if a == nil || a.Shares == nil {
		return "", nil
	}
	text, document = a.Shares.SharedPolicy(t.arn)
	if document == nil || t.managed() {
		return "", nil
	}
	return text, document
}

// ListKeys returns a page of the account's keys in this Region and, if requested, the keys shared
// with it through AWS RAM. Own and shared keys never appear on the same page.
func (v *View) ListKeys(f Facts, in *kmsapi.ListKeysRequest) (*kmsapi.ListKeysResponse, error) {
	if err := v.AuthorizeResource(f, "ListKeys", "*"); err != nil {
		return nil, err
	}
	own := len(in.ResourceOwners) == 0 || slices.Contains(in.ResourceOwners, ownersSelf)
	others := slices.Contains(in.ResourceOwners, ownersRAM)
	scope := ownersRAM + "/" + f.Caller.Account
	_, err := parseMarker(in.Marker, "ListKeys", scope)
	pastOwnKeys := in.Marker != nil && err == nil
	if others && (!own || pastOwnKeys) {
		return v.listSharedKeys(f, scope, in)
	}
	out, err := v.listOwnKeys(f, in)
	if err != nil {
		return nil, err
	}
	if others && !*out.Truncated {
		// Start the shared keys on a new page. Every ARN sorts after the marker "arn:".
		out.Truncated = new(true)
		out.NextMarker = new(marker{List: "ListKeys", Scope: scope, Last: "arn:"}.String())
	}
	return out, nil
}

func (v *View) listOwnKeys(f Facts, in *kmsapi.ListKeysRequest) (*kmsapi.ListKeysResponse, error) {
	scope := prefixKey + f.Caller.Account + "/"
	page, err := v.page("ListKeys", scope, in.Limit, in.Marker, 100)
	if err != nil {
		return nil, err
	}
	out := &kmsapi.ListKeysResponse{Keys: []kmsapi.KeyListEntry{}}
	for k := range page.rows {
		out.Keys = append(out.Keys, v.keyEntry(parseRef(k[len(prefixKey):])))
	}
	out.Truncated, out.NextMarker = page.end()
	return out, nil
}

func (v *View) keyEntry(ref Ref) kmsapi.KeyListEntry {
	return kmsapi.KeyListEntry{KeyId: new(ref.KeyID), KeyArn: new(v.place.keyARN(v.place.Region, ref))}
}

// listSharedKeys returns a page of the keys in this Region that are shared with the caller's
// account.
func (v *View) listSharedKeys(f Facts, scope string, in *kmsapi.ListKeysRequest) (*kmsapi.ListKeysResponse, error) {
	var names []string
	if f.Auth != nil && f.Auth.Shares != nil {
		names = f.Auth.Shares.SharedWith(f.Caller.Account)
	}
	sortKey := func(name string) string { return name }
	names, truncated, next, err := pageOf(names, sortKey, "ListKeys", scope, in.Limit, in.Marker, 100)
	if err != nil {
		return nil, err
	}
	out := &kmsapi.ListKeysResponse{Keys: []kmsapi.KeyListEntry{}, Truncated: truncated, NextMarker: next}
	for _, name := range names { // filtering may leave the page short, as in AWS
		key, err := arn.ParseKey(name)
		if err != nil || key.Region != v.place.Region || key.Partition != v.place.Partition {
			continue
		}
		ref := Ref{Account: key.Account, KeyID: key.ID}
		if t, err := v.find(ref); err == nil && !t.managed() {
			out.Keys = append(out.Keys, v.keyEntry(ref))
		}
	}
	return out, nil
}
