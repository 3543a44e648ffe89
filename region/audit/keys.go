package audit

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// keysOf returns the KMS keys that a request affected. It prefers the keys named in the response
// and falls back to resolving the identifiers in the request.
func (r *recorder) keysOf(c *Call) (keys []resource) {
	keys = r.affected[:0]
	add := func(name string) {
		if name == "" {
			return
		}
		k, err := arn.ParseKey(name)
		if key := (resource{k.Account, keyType, name}); err == nil && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	if c.Output != nil {
		add(textIn(c.Output, "SourceKeyId"))
		add(textIn(c.Output, "KeyId"))
		for _, member := range [...]string{"KeyMetadata", "ReplicaKeyMetadata"} {
			add(textIn(kmsapi.Member[*kmsapi.KeyMetadata](c.Output, member), "Arn"))
		}
	}
	add(c.Call.Meant)
	if len(keys) > 0 || c.Input == nil {
		return keys
	}
	// Decrypt and ReEncrypt may identify the key only in the ciphertext.
	if blob := kmsapi.Member[[]byte](c.Input, "CiphertextBlob"); blob != nil {
		if b, err := ciphertext.Parse(blob); err == nil && r.config.Resolve != nil {
			key := arn.Key{Partition: arn.PartitionOf(r.config.Region), Region: r.config.Region, Account: b.Key.Account, ID: b.Key.KeyID}
			add(r.config.Resolve(c.Call.Caller.Account, key.String()))
		}
	}
	for _, member := range [...]string{"KeyId", "TargetKeyId", "AliasName", "SourceKeyId", "DestinationKeyId"} {
		if name := textIn(c.Input, member); name != "" && r.config.Resolve != nil {
			add(r.config.Resolve(c.Call.Caller.Account, name))
		}
	}
	return keys
}

// aliasOf returns the alias that a request manages, with the resource type of a key, as CloudTrail
// does. An alias used only as a KeyId is not returned.
func (r *recorder) aliasOf(c *Call) []resource {
	name := textIn(c.Input, "AliasName")
	if name == "" {
		return nil
	}
	a := arn.Alias{Partition: arn.PartitionOf(r.config.Region), Region: r.config.Region, Account: c.Call.Caller.Account, Name: clip(name, maxMessage)}
	return []resource{{c.Call.Caller.Account, keyType, a.String()}}
}

// textIn returns the named string field of a request or response, or "" if it is absent.
func textIn(of any, member string) string {
	if text := kmsapi.Member[*string](of, member); text != nil {
		return *text
	}
	return ""
}
