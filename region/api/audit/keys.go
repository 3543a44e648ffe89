package audit

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/truncate"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// keysOf returns the KMS keys that a request affected: one, or for ReEncrypt the source and the
// destination.
func (r *recorder) keysOf(c *Call) []resource {
	used, keys := &c.Call.Used, r.affected[:0]
	if c.Operation.Name == "ReEncrypt" {
		keys = appendKey(keys, r.sourceKeyOf(c))
	}
	if used.Key.ARN != "" {
		return appendKey(keys, used.Key.ARN)
	}
	return appendKey(keys, r.namedKeyOf(c))
}

// appendKey appends the key with the given ARN, unless name is not a key ARN.
func appendKey(keys []resource, name string) []resource {
	k, err := arn.ParseKey(name)
	if err != nil {
		return keys
	}
	return append(keys, resource{k.Account, keyType, name})
}

func (r *recorder) sourceKeyOf(c *Call) string {
	if name := orElse(c.Call.Used.Source.ARN, textIn(c.Output, "SourceKeyId")); name != "" {
		return name
	}
	if name := r.resolve(c, textIn(c.Input, "SourceKeyId")); name != "" && !deniedCiphertext(c) {
		return name
	}
	return r.ciphertextKeyOf(c)
}

// namedKeyOf returns the ARN of the key that a response or request names, or "". It serves requests
// whose operation reported no key: those that it rejected first, management requests, which name
// their key, and those served by a node of an earlier release.
func (r *recorder) namedKeyOf(c *Call) string {
	if c.Operation.Name == "Decrypt" && deniedCiphertext(c) {
		return r.ciphertextKeyOf(c)
	}
	if name := orElse(textIn(c.Output, "KeyId"), c.Call.AliasTarget); strings.HasPrefix(name, "arn:") {
		return name
	}
	if metadata := kmsapi.Member[*kmsapi.KeyMetadata](c.Output, "KeyMetadata"); metadata != nil {
		return textIn(metadata, "Arn")
	}
	for _, member := range [...]string{"KeyId", "TargetKeyId", "DestinationKeyId", "AliasName"} {
		if name := r.resolve(c, textIn(c.Input, member)); name != "" {
			return name
		}
	}
	if c.Operation.Name == "Decrypt" {
		return r.ciphertextKeyOf(c)
	}
	return ""
}

// deniedCiphertext reports whether the ciphertext's key denied a request. KeyId may name another key.
func deniedCiphertext(c *Call) bool {
	return denied(c.Err) && strings.Contains(c.Err.Message, "associated with this ciphertext")
}

// ciphertextKeyOf returns the ARN of the key in the header of a request's ciphertext, or "".
func (r *recorder) ciphertextKeyOf(c *Call) string {
	b, err := ciphertext.Parse(kmsapi.Member[[]byte](c.Input, "CiphertextBlob"))
	if err != nil {
		return ""
	}
	region := r.config.Region
	key := arn.Key{Partition: arn.PartitionOf(region), Region: region, Account: b.Key.Account, ID: b.Key.KeyID}
	return r.resolve(c, key.String())
}

func (r *recorder) resolve(c *Call, id string) string {
	if id == "" || r.config.Resolve == nil {
		return ""
	}
	return r.config.Resolve(c.Call.Caller.Account, id)
}

// resourcesOf returns keys and the alias that a request manages, in CloudTrail's order and with the
// resource type of a key for both. An alias used only as a KeyId is not listed.
func (r *recorder) resourcesOf(c *Call, keys []resource) []resource {
	name := textIn(c.Input, "AliasName")
	if name == "" {
		return keys
	}
	region, account := r.config.Region, c.Call.Caller.Account
	name = truncate.Bytes(name, maxMessage, "")
	a := arn.Alias{Partition: arn.PartitionOf(region), Region: region, Account: account, Name: name}
	alias := []resource{{account, keyType, a.String()}}
	if c.Operation.Name == "CreateAlias" {
		return slices.Concat(keys, alias)
	}
	return slices.Concat(alias, keys)
}

// textIn returns the named string field of a request or response, or "" if it is absent.
func textIn(of any, member string) string {
	if text := kmsapi.Member[*string](of, member); text != nil {
		return *text
	}
	return ""
}
