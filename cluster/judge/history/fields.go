package history

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// fields is a decoded JSON request or response body, keyed by AWS field name. Binary values remain
// base64 strings.
type fields map[string]any

// parse decodes a JSON body. It returns no fields if the body is not a JSON object.
func parse(body []byte) fields {
	var f fields
	if json.Unmarshal(body, &f) != nil {
		return fields{}
	}
	return f
}

// fieldsOf converts an AWS SDK input or output struct to fields. The SDK's Go field names match the
// wire names.
func fieldsOf(v any) fields {
	body, err := json.Marshal(v)
	if err != nil {
		return fields{}
	}
	return parse(body)
}

func (f fields) text(name string) string { s, _ := f[name].(string); return s }
func (f fields) flag(name string) bool   { b, _ := f[name].(bool); return b }
func (f fields) object(name string) fields {
	o, _ := f[name].(map[string]any)
	return o
}

// each calls do for each JSON object in the named array field.
func (f fields) each(name string, do func(fields)) {
	list, _ := f[name].([]any)
	for _, item := range list {
		if o, ok := item.(map[string]any); ok {
			do(o)
		}
	}
}

// A digest is an HMAC key for fingerprinting secrets, so that a history can compare them without
// revealing them.
type digest []byte

func (d digest) of(text string) string {
	if text == "" {
		return ""
	}
	mac := hmac.New(sha256.New, d)
	mac.Write([]byte(text))
	return hex.EncodeToString(mac.Sum(nil)[:10])
}

// ofCiphertext fingerprints the ciphertext in f together with the encryption context of the request.
// The same ciphertext with another context is a different one, which KMS must reject.
func (d digest) ofCiphertext(f, context fields) string {
	text := f.text("CiphertextBlob")
	if text != "" && len(context) > 0 {
		sorted, _ := json.Marshal(context) // cannot fail for decoded JSON
		text += string(sorted)
	}
	return d.of(text)
}

// encryptionContext returns a request's encryption context. ReEncrypt has two, of which side selects
// "Source" or "Destination".
func (f fields) encryptionContext(side string) fields {
	if context := f.object(side + "EncryptionContext"); context != nil {
		return context
	}
	return f.object("EncryptionContext")
}

// parseKeyRef extracts a key ID or alias name from a KeyId parameter, which may be a key ID, key
// ARN, alias name or alias ARN.
func parseKeyRef(text string) (key, alias string) {
	if strings.HasPrefix(text, "alias/") {
		return "", text
	}
	resource := text[strings.LastIndexByte(text, ':')+1:]
	if strings.HasPrefix(resource, "alias/") {
		return "", resource
	}
	return strings.TrimPrefix(resource, "key/"), ""
}

// request extracts the request fields that the consistency checkers need.
func (d digest) request(op string, f fields) Request {
	a := Request{
		Description: f.text("Description"),
		Blob:        d.ofCiphertext(f, f.encryptionContext("Source")),
		Plain:       d.of(f.text("Plaintext")),
		MultiRegion: f.flag("MultiRegion"),
		DryRun:      f.flag("DryRun"),
		Grant:       f.text("GrantId"),
		Page:        f.text("Marker") != "",
	}
	a.Key, a.Alias = parseKeyRef(f.text("KeyId"))
	if n := f.text("AliasName"); n != "" {
		a.Alias = n
		a.Target, _ = parseKeyRef(f.text("TargetKeyId"))
	}
	a.ToRegion = f.text("ReplicaRegion")
	if op == "UpdatePrimaryRegion" {
		a.ToRegion = f.text("PrimaryRegion")
	}
	return a
}

// response extracts the response fields that the consistency checkers need.
func (d digest) response(request, f fields) Response {
	a := Response{
		Material: f.text("KeyMaterialId"),
		Grant:    f.text("GrantId"),
		Blob:     d.ofCiphertext(f, request.encryptionContext("Destination")),
		Plain:    d.of(f.text("Plaintext")),
		More:     f.flag("Truncated"),
		State:    f.text("KeyState"),
	}
	a.Key, _ = parseKeyRef(f.text("KeyId"))
	for _, field := range []string{"KeyMetadata", "ReplicaKeyMetadata"} {
		if m := f.object(field); m != nil {
			a.setMetadata(m)
		}
	}
	f.each("Grants", func(g fields) { a.Grants = append(a.Grants, g.text("GrantId")) })
	slices.Sort(a.Grants)
	f.each("Aliases", func(alias fields) {
		if target := alias.text("TargetKeyId"); target != "" {
			if a.Aliases == nil {
				a.Aliases = map[string]string{}
			}
			a.Aliases[alias.text("AliasName")] = target
		}
	})
	return a
}

// setMetadata copies the relevant fields of a KMS KeyMetadata object into a.
func (a *Response) setMetadata(m fields) {
	a.Key, a.State, a.Description = m.text("KeyId"), m.text("KeyState"), m.text("Description")
	a.Material, a.MultiRegion = m.text("CurrentKeyMaterialId"), m.flag("MultiRegion")
	regions := m.object("MultiRegionConfiguration")
	if regions == nil {
		return
	}
	a.Primary = regions.object("PrimaryKey").text("Region")
	set := map[string]bool{}
	regions.each("ReplicaKeys", func(r fields) { set[r.text("Region")] = true })
	a.Replicas = slices.Sorted(maps.Keys(set))
}
