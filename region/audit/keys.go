package audit

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// keysOf returns the keys that a call is about: those that its answer names, else those that its request names, as far
// as they can be found.
func (r *recorder) keysOf(c *Call) (keys []resource) {
	keys = r.about[:0]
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
	if blob := kmsapi.Member[[]byte](c.Input, "CiphertextBlob"); blob != nil { // of a Decrypt or ReEncrypt, which need not name its key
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

// aliasOf returns the alias that a call is about, in the form in which AWS's entries have it: as a key. An alias by which a
// call names its key is not what the call is about.
func (r *recorder) aliasOf(c *Call) []resource {
	name := textIn(c.Input, "AliasName")
	if name == "" {
		return nil
	}
	a := arn.Alias{Partition: arn.PartitionOf(r.config.Region), Region: r.config.Region, Account: c.Call.Caller.Account, Name: clip(name, maxMessage)}
	return []resource{{c.Call.Caller.Account, keyType, a.String()}}
}

// textIn returns the text of a member of a request or an answer; empty if there is none.
func textIn(of any, member string) string {
	if text := kmsapi.Member[*string](of, member); text != nil {
		return *text
	}
	return ""
}
