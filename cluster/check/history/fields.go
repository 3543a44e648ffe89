package history

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/customkey"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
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

// parseRequest decodes a request body as the server does, so that it has no field that the operation
// ignores, and one spelling of each binary value.
func parseRequest(operation string, body []byte) fields {
	op, known := kmsapi.Lookup(operation)
	if !known {
		return parse(body)
	}
	in := op.New()
	if err := in.UnmarshalJSON(body); err != nil {
		return parse(body)
	}
	return fieldsOf(in)
}

// fieldsOf converts an input or output struct, whose Go field names match the wire names, to fields.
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

func (f fields) number(name string) int64 {
	n, _ := f[name].(float64)
	return int64(n)
}

// seconds returns a timestamp in Unix seconds. It is a number on the wire, and text in an SDK struct.
func (f fields) seconds(name string) int64 {
	if t, err := time.Parse(time.RFC3339, f.text(name)); err == nil {
		return t.Unix()
	}
	return f.number(name)
}

// tags returns the field Tags, without the tags that choose a key's ID and its secret material.
func (f fields) tags() map[string]string {
	tags := map[string]string{}
	f.each("Tags", func(tag fields) { tags[tag.text("TagKey")] = tag.text("TagValue") })
	maps.DeleteFunc(tags, func(name, _ string) bool { return isChoosingTag(name) })
	return tags
}

// isChoosingTag reports whether a tag with this name chooses a key's ID or its material.
func isChoosingTag(name string) bool {
	return name == customkey.LocalStackIDTag || name == customkey.FlociIDTag || name == customkey.MaterialTag
}

// choosesKey reports whether a request has a tag that chooses a key's ID or its material.
func (f fields) choosesKey() (chooses bool) {
	f.each("Tags", func(tag fields) {
		chooses = chooses || isChoosingTag(tag.text("TagKey"))
	})
	return chooses
}

// texts returns the strings in a field that holds one string or an array of them.
func (f fields) texts(name string) []string {
	var texts []string
	for _, item := range listOf(f[name]) {
		if text, ok := item.(string); ok {
			texts = append(texts, text)
		}
	}
	return texts
}

// listOf returns the items of a JSON array, or a list of any other value.
func listOf(v any) []any {
	if list, ok := v.([]any); ok || v == nil {
		return list
	}
	return []any{v}
}

// tagChange returns the tags that a request sets or removes, or nil.
func (f fields) tagChange() *TagChange {
	change := &TagChange{Set: f.tags(), Remove: f.texts("TagKeys")}
	if len(change.Set)+len(change.Remove) == 0 {
		return nil
	}
	return change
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
	text := cmp.Or(f.text("CiphertextBlob"), f.text("PrivateKeyCiphertextBlob"))
	if text != "" && len(context) > 0 {
		sorted, _ := json.Marshal(context) // cannot fail for decoded JSON
		text += string(sorted)
	}
	return d.of(text)
}

// ofSignature fingerprints the signature or MAC in f together with the request's message and algorithm.
func (d digest) ofSignature(f, request fields) string {
	signature := cmp.Or(f.text("Signature"), f.text("Mac"))
	if signature == "" {
		return ""
	}
	return d.of(strings.Join([]string{
		signature,
		request.text("Message"),
		cmp.Or(request.text("MessageType"), "RAW"),
		cmp.Or(request.text("SigningAlgorithm"), request.text("MacAlgorithm")),
	}, " "))
}

// ofBare fingerprints the ciphertext, signature or MAC in f without the encryption context or the message.
// Two requests that differ only in those have the same result.
func (d digest) ofBare(f, request fields) string {
	scheme := fields{}
	for _, name := range []string{"MessageType", "SigningAlgorithm", "MacAlgorithm"} {
		scheme[name] = request[name]
	}
	return cmp.Or(d.ofCiphertext(f, nil), d.ofSignature(f, scheme))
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

// accountOf returns the account in an ARN, or "" if text is not one.
func accountOf(text string) string {
	parts := strings.SplitN(text, ":", 6)
	if len(parts) < 6 {
		return ""
	}
	return parts[4]
}

// omitIfEqual returns value, or "" if it is the usual one.
func omitIfEqual(value, usual string) string {
	if value == usual {
		return ""
	}
	return value
}

// request extracts what the consistency checkers need from the JSON fields of any KMS request. Secrets and
// other opaque values are replaced by their HMAC under d. The HMAC of a ciphertext also covers its encryption
// context, and that of a signature its message, because KMS accepts them only together.
func (d digest) request(f fields) Request {
	// ReEncrypt has a source and a destination. The ciphertext in its request belongs to the source.
	encryptionContext := f.encryptionContext("Source")
	algorithm := cmp.Or(f.text("EncryptionAlgorithm"), f.text("SourceEncryptionAlgorithm"))
	req := Request{
		Description: f.text("Description"),
		ToRegion:    cmp.Or(f.text("ReplicaRegion"), f.text("PrimaryRegion")),
		Blob:        d.ofCiphertext(f, encryptionContext),
		Plain:       d.of(f.text("Plaintext")),
		MultiRegion: f.flag("MultiRegion"),
		DryRun:      f.flag("DryRun"),
		Grant:       f.text("GrantId"),
		Page:        f.text("Marker") != "", // asks for a later page of a list
		Tags:        f.tagChange(),
		Policy:      d.ofPolicy(f.text("Policy")),
		PolicyName:  omitIfEqual(f.text("PolicyName"), "default"),
		Days:        int(cmp.Or(f.number("PendingWindowInDays"), f.number("RotationPeriodInDays"))),
		Material:    f.text("KeyMaterialId"),
		NewMaterial: f.text("ImportType") == "NEW_KEY_MATERIAL",
		ValidTo:     f.seconds("ValidTo"),
		Algorithm:   omitIfEqual(algorithm, "SYMMETRIC_DEFAULT"),
		Signature:   d.ofSignature(f, f), // a request to verify has both the signature and the message
		GrantName:   f.text("Name"),
		Token:       d.of(f.text("GrantToken")),
		Grantee:     cmp.Or(f.text("GranteePrincipal"), f.text("GranteeServicePrincipal")),
		Retiring:    cmp.Or(f.text("RetiringPrincipal"), f.text("RetiringServicePrincipal")),
		Marker:      d.of(f.text("Marker")),
		Operations:  strings.Join(f.texts("Operations"), ","),
		Constrained: f["Constraints"] != nil,
		Chosen:      f.choosesKey(),
	}
	req.Bare = d.ofBare(f, f)
	req.Permissions = permissionsOf(f.text("Policy"), req.Policy)
	// Filtered marks a list request that selects only some items, by owner or by grantee. CreateGrant, which
	// is recognized by its Operations, names a grantee too, but not as a filter.
	owners, _ := f["ResourceOwners"].([]any)
	createsGrant := f["Operations"] != nil
	req.Filtered = len(owners) > 0 || (req.Grantee != "" && !createsGrant)
	named := cmp.Or(f.text("KeyId"), f.text("DestinationKeyId"))
	if named == "" { // in a request that names a key, KeySpec is that of a data key
		req.Spec = omitIfEqual(cmp.Or(f.text("KeySpec"), f.text("CustomerMasterKeySpec")), "SYMMETRIC_DEFAULT")
		req.Usage = omitIfEqual(f.text("KeyUsage"), "ENCRYPT_DECRYPT")
	}
	// SentID keeps the identifier as it was sent, if it says more than the key ID or alias, as an ARN does.
	req.Key, req.Alias = parseKeyRef(named)
	req.SentID = omitIfEqual(named, cmp.Or(req.Key, req.Alias))
	if name := f.text("AliasName"); name != "" {
		req.Alias = name
		req.Target, _ = parseKeyRef(f.text("TargetKeyId"))
		req.SentID = omitIfEqual(f.text("TargetKeyId"), req.Target)
	}
	return req
}

// response extracts what the consistency checkers need from f, the JSON fields of e's response. Secrets
// and other opaque values are replaced by their HMAC under d. The HMAC of a ciphertext or signature also
// covers the encryption context or message in request.
func (d digest) response(e *Entry, request, f fields) Response {
	// ReEncrypt has a source and a destination. The ciphertext in its response belongs to the destination.
	encryptionContext := request.encryptionContext("Destination")
	resp := Response{
		Material:  cmp.Or(f.text("KeyMaterialId"), f.text("DestinationKeyMaterialId")),
		Grant:     f.text("GrantId"),
		Blob:      d.ofCiphertext(f, encryptionContext),
		Plain:     d.of(cmp.Or(f.text("Plaintext"), f.text("PrivateKeyPlaintext"))),
		More:      f.flag("Truncated"),
		State:     f.text("KeyState"),
		Owner:     accountOf(f.text("KeyId")),
		Policy:    d.ofPolicy(f.text("Policy")),
		Signature: d.ofSignature(f, request),
		Token:     d.of(f.text("GrantToken")),
		Next:      d.of(f.text("NextMarker")),
		Source:    f.text("SourceKeyId"),
	}
	resp.Bare = d.ofBare(f, request)
	resp.Permissions = permissionsOf(f.text("Policy"), resp.Policy)
	resp.Deletion = f.seconds("DeletionDate")
	resp.Key, _ = parseKeyRef(f.text("KeyId"))
	for _, field := range []string{"KeyMetadata", "ReplicaKeyMetadata"} {
		if m := f.object(field); m != nil {
			resp.setMetadata(m)
		}
	}
	callerAccount := cmp.Or(e.Account, DefaultAccount)
	resp.Owner = omitIfEqual(resp.Owner, callerAccount)
	resp.setLists(f) // of keys, grants, aliases or rotations
	switch e.Operation {
	case "CreateKey":
		resp.Created = f.object("KeyMetadata").seconds("CreationDate")
	case "ListResourceTags":
		resp.Tags = f.tags()
	case "GetKeyRotationStatus":
		resp.Rotation = f.rotation()
	}
	return resp
}

func (f fields) rotation() *Rotation {
	return &Rotation{
		Enabled:    f.flag("KeyRotationEnabled"),
		Days:       int(f.number("RotationPeriodInDays")),
		InProgress: f["OnDemandRotationStartDate"] != nil,
	}
}

// setLists copies the items of a list response into resp.
func (resp *Response) setLists(f fields) {
	f.each("Keys", func(key fields) { resp.Keys = append(resp.Keys, key.text("KeyId")) })
	f.each("Grants", func(item fields) { resp.Grants = append(resp.Grants, item.text("GrantId")) })
	slices.Sort(resp.Grants)
	f.each("Aliases", func(alias fields) {
		if target := alias.text("TargetKeyId"); target != "" {
			if resp.Aliases == nil {
				resp.Aliases = map[string]string{}
			}
			resp.Aliases[alias.text("AliasName")] = target
		}
	})
	f.each("Rotations", func(item fields) {
		if item["RotationDate"] != nil {
			resp.Rotations = append(resp.Rotations, item.text("KeyMaterialId"))
		}
	})
}

// setMetadata copies the relevant fields of a KMS KeyMetadata object into resp.
func (resp *Response) setMetadata(f fields) {
	resp.Key = f.text("KeyId")
	resp.Owner = accountOf(f.text("Arn"))
	resp.State = f.text("KeyState")
	resp.Description = f.text("Description")
	resp.Origin = omitIfEqual(f.text("Origin"), "AWS_KMS")
	resp.Spec = omitIfEqual(f.text("KeySpec"), "SYMMETRIC_DEFAULT")
	resp.Usage = omitIfEqual(f.text("KeyUsage"), "ENCRYPT_DECRYPT")
	resp.Material = f.text("CurrentKeyMaterialId")
	resp.MultiRegion = f.flag("MultiRegion")
	regions := f.object("MultiRegionConfiguration")
	if regions == nil {
		return
	}
	resp.Primary = regions.object("PrimaryKey").text("Region")
	set := map[string]bool{}
	regions.each("ReplicaKeys", func(f fields) { set[f.text("Region")] = true })
	resp.Replicas = slices.Sorted(maps.Keys(set))
}
