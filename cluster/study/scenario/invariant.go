package scenario

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/jsonpath"
	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// invariantsCondition checks two safety properties: at most one Region acts as a key's primary, and
// every saved ciphertext decrypts in each Region where its key is enabled.
type invariantsCondition struct{}

// holds checks two safety properties of every key that the scenario created: at most one Region acts
// as its primary, and its saved ciphertexts decrypt wherever it is enabled. It skips Regions that lack
// the key or are unavailable. The string describes the first violation.
func (invariantsCondition) holds(ctx context.Context, r *runner) (bool, string, error) {
	for _, k := range r.keys {
		var primaries []string
		for _, region := range r.backend.Regions() {
			response, out, err := r.describe(ctx, region, k.name)
			if err != nil {
				return false, "", err
			}
			if response.Code == kmsapi.NotFoundException || unavailable(response) {
				continue
			}
			role, _ := jsonpath.At(out, "KeyMetadata.MultiRegionConfiguration.MultiRegionKeyType")
			state, _ := jsonpath.At(out, "KeyMetadata.KeyState")
			if role == "PRIMARY" && state != keystate.Updating { // two Regions may report the role while it moves
				primaries = append(primaries, region)
			}
			if state != keystate.Enabled {
				continue
			}
			if failure, err := r.decryptAll(ctx, k, region); failure != "" || err != nil {
				return false, failure, err
			}
		}
		if len(primaries) > 1 {
			return false, fmt.Sprintf("%s has primaries in %s", k.name, strings.Join(primaries, " and ")), nil
		}
	}
	return true, "the invariants hold", nil
}

// decryptAll decrypts all saved ciphertexts of key k in a Region. It describes the first failure,
// or returns "" if there is none.
func (r *runner) decryptAll(ctx context.Context, k createdKey, region string) (string, error) {
	for _, name := range slices.Sorted(maps.Keys(r.invariantCiphers)) {
		c := r.invariantCiphers[name]
		if c.key.ID != k.id {
			continue
		}
		response, err := c.send(ctx, r.backend, region)
		if err != nil {
			return "", err
		}
		// Policies and grants are regional, so a role's access is no invariant. The key's owner checks the material.
		if isRole(c.caller) && response.Code == kmsapi.AccessDeniedException {
			c.caller = k.account
			response, err = c.send(ctx, r.backend, region)
			if err != nil {
				return "", err
			}
			if response.Code == kmsapi.AccessDeniedException {
				r.warn(fmt.Sprintf("%s was not checked in %s: neither its role nor the key's account may decrypt it",
					name, region))
				continue
			}
		}
		got, err := c.verify(response)
		if got != "" || err != nil {
			return fmt.Sprintf("%s does not decrypt in %s, where %s is enabled: %s", name, region, k.name, got), err
		}
	}
	return "", nil
}
