package adminapi

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// AnyName in a [HoldScope] stands for all of an account's keys and aliases.
const AnyName = "*"

// A HoldScope lists the keys and aliases that a seed file is changing in a running cluster. A request that
// could see one of them waits until the file is applied.
type HoldScope struct {
	// Names holds key IDs and alias names, by Region and then by account. Each list is sorted.
	Names map[string]map[string][]string `json:"names"`
}

// Covers reports whether a KMS request to a Region could see or take a name in s. account is the caller's,
// or "" if that is unknown. op is nil for a request to another service.
func (s *HoldScope) Covers(region, account string, op *kmsapi.Operation, body []byte) bool {
	accounts := s.Names[region]
	if len(accounts) == 0 || op == nil {
		return false
	}
	in := op.New()
	if in.UnmarshalJSON(body) != nil { // the request fails, whatever the keys' state
		return false
	}
	if op.Name == "ListRetirableGrants" { // lists the grants of every account's keys
		return true
	}
	named := namesIn(in)
	listsAll := op.Name == "ListKeys" || (op.Name == "ListAliases" && len(named) == 0)
	for owner, held := range accounts {
		callerMayOwn := account == "" || account == owner
		if listsAll && callerMayOwn {
			return true
		}
		for _, name := range named {
			inAccount := name.Account == owner || (name.Account == "" && callerMayOwn)
			_, listed := slices.BinarySearch(held, name.ID)
			if inAccount && (listed || held[0] == AnyName) {
				return true
			}
		}
	}
	return false
}

// namesIn returns the keys and aliases that a request refers to. Account is empty unless the request gives it.
func namesIn(in kmsapi.Input) (names []arn.Name) {
	var texts []*string
	for _, field := range []string{"KeyId", "TargetKeyId", "SourceKeyId", "DestinationKeyId", "AliasName"} {
		texts = append(texts, kmsapi.Member[*string](in, field))
	}
	if create, ok := in.(*kmsapi.CreateKeyRequest); ok { // in drop-in mode, a tag can choose the key's ID
		for _, tag := range create.Tags {
			texts = append(texts, tag.TagValue)
		}
	}
	for _, text := range texts {
		if text == nil {
			continue
		}
		if name, err := arn.Parse(*text); err == nil {
			names = append(names, name)
		}
	}
	if blob, err := ciphertext.Parse(kmsapi.Member[[]byte](in, "CiphertextBlob")); err == nil {
		names = append(names, arn.Name{Account: blob.Key.Account, ID: blob.Key.KeyID})
	}
	return names
}
