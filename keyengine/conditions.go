package keyengine

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/ciphertext"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/keyspec"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// conditionContext supplies the IAM condition keys that derive from the request's parameters, with
// AWS's defaults applied, and from the KMS key's attributes. Package policy supplies the principal,
// time and resource tag keys.
type conditionContext struct {
	f       Facts
	op      string
	view    *View
	target  *target // nil if the operation has no target key
	account string  // account that owns the resource
	retired *Grant  // set only for RetireGrant
}

var _ policy.Context = (*conditionContext)(nil)

// Lookup returns the values of a policy condition key. It implements policy.Context.
func (c *conditionContext) Lookup(key string) []string {
	if values, ok := c.f.Auth.override(key); ok {
		return values
	}
	if policy.ActionLacksKey(c.op, key) {
		return nil
	}
	if tag, ok := strings.CutPrefix(key, "aws:requesttag/"); ok {
		return requestTag(c.f.Auth.Input, tag)
	}
	if values, ok := c.keyValues(key); ok {
		return values
	}
	if values, ok := c.requestValues(key); ok {
		return values
	}
	if values, ok := c.viaValues(key); ok {
		return values
	}
	if values, ok := c.organizationValues(key); ok {
		return values
	}
	if key == "kms:resourcealiases" {
		return c.aliases()
	}
	if c.f.Auth.Context != nil {
		return c.f.Auth.Context.Lookup(key)
	}
	return nil
}

// aliases returns the alias names of the target key, or nil if there is no target.
func (c *conditionContext) aliases() []string {
	if c.target == nil {
		return nil
	}
	return c.target.aliases()
}

func one(s string) []string {
	if s == "" {
		return nil
	}
	return []string{s}
}

// keyValues looks up the condition keys that describe the KMS key, such as kms:KeySpec. If the request
// creates the KMS key, they describe the requested one. ok reports whether the lookup is settled, even
// if the condition key has no value.
func (c *conditionContext) keyValues(key string) (values []string, ok bool) {
	var kind family.Record
	switch {
	case c.target != nil:
		kind = c.target.local.Record
	case c.op == "CreateKey" || c.op == "TagResource" || c.op == "PutKeyPolicy": // permissions checked for a new key
		kind, ok = requestedKind(c.view.place, c.f.Auth.Input)
		if !ok {
			return nil, false
		}
	default:
		return nil, false
	}
	switch key {
	case "kms:keyspec", "kms:customermasterkeyspec":
		return one(kind.Spec), true
	case "kms:keyusage", "kms:customermasterkeyusage":
		return one(kind.Usage), true
	case "kms:keyorigin":
		return one(kind.Origin), true
	case "kms:multiregion":
		return one(strconv.FormatBool(kind.Multi)), true
	case "kms:multiregionkeytype":
		switch {
		case !kind.Multi:
			return nil, true
		case c.target == nil || isPrimary(c.view.place, c.target.local):
			return one("PRIMARY"), true
		}
		return one("REPLICA"), true
	}
	return nil, false
}

// requestedKind returns the spec, usage, origin and multi-Region flag of the key that a CreateKey
// request would create. It returns false for other requests.
func requestedKind(p Place, in kmsapi.Input) (family.Record, bool) {
	create, ok := in.(*kmsapi.CreateKeyRequest)
	if !ok {
		return family.Record{}, false
	}
	r := family.Record{Multi: val(create.MultiRegion), Origin: string(val(create.Origin))}
	if r.Origin == "" {
		r.Origin = family.OriginAWS
	}
	r.Spec, _ = specName(create)
	r.Usage = string(val(create.KeyUsage))
	if s, known := keyspec.Lookup(r.Spec); known && r.Usage == "" {
		r.Usage = s.DefaultUsage()
	}
	return r, true
}

// organizationValues looks up the condition keys for the organization of the resource, and for that
// of the resource on whose behalf an AWS service makes the request.
func (c *conditionContext) organizationValues(key string) (values []string, ok bool) {
	account := c.account
	switch key {
	case "aws:resourceorgid", "aws:resourceorgpaths":
	case "aws:sourceorgid", "aws:sourceorgpaths":
		account = cmp.Or(c.Lookup("aws:sourceaccount")...)
	default:
		return nil, false
	}
	if c.f.Auth.Accounts == nil {
		return nil, true
	}
	id, path := c.f.Auth.Accounts.Organization(account)
	if strings.HasSuffix(key, "paths") {
		return one(path), true
	}
	return one(id), true
}

// parameterConditions maps condition keys to the request field that supplies the value and to AWS's
// default for that field. It is read-only.
var parameterConditions = map[string]struct{ field, defaultValue string }{
	"kms:bypasspolicylockoutsafetycheck":         {"BypassPolicyLockoutSafetyCheck", "false"},
	"kms:datakeypairspec":                        {"KeyPairSpec", ""},
	"kms:encapsulationalgorithm":                 {"EncapsulationAlgorithm", ""},
	"kms:expirationmodel":                        {"ExpirationModel", string(modelExpires)},
	"kms:keyagreementalgorithm":                  {"KeyAgreementAlgorithm", ""},
	"kms:macalgorithm":                           {"MacAlgorithm", ""},
	"kms:messagetype":                            {"MessageType", "RAW"},
	"kms:primaryregion":                          {"PrimaryRegion", ""},
	"kms:replicaregion":                          {"ReplicaRegion", ""},
	"kms:rotationperiodindays":                   {"RotationPeriodInDays", strconv.Itoa(defaultPeriodDays)},
	"kms:schedulekeydeletionpendingwindowindays": {"PendingWindowInDays", strconv.Itoa(defaultWindowDays)},
	"kms:signingalgorithm":                       {"SigningAlgorithm", ""},
	"kms:wrappingalgorithm":                      {"WrappingAlgorithm", ""},
	"kms:wrappingkeyspec":                        {"WrappingKeySpec", ""},
}

// requestValues looks up the condition keys that derive from the request's parameters. ok reports
// whether key is one of them; values is nil if it does not apply to this request.
func (c *conditionContext) requestValues(key string) (values []string, ok bool) {
	in := c.f.Auth.Input
	switch key {
	case "aws:tagkeys":
		return tagKeys(in), true
	case "kms:requestalias":
		return requestAlias(kmsapi.Member[*string](in, fieldFor(c.op, "KeyId"))), true
	case "kms:encryptionalgorithm":
		given, _ := kmsapi.Text(in, fieldFor(c.op, "EncryptionAlgorithm"))
		return one(cmp.Or(given, keyspec.SymmetricDefault)), true
	case "kms:grantconstrainttype":
		return c.constraintTypes(), true
	case "kms:reencryptonsamekey":
		return c.sameKey(), true
	case "kms:policyname":
		// CreateKey evaluates PutKeyPolicy too, for its lockout check, and its input has no PolicyName.
		given, _ := kmsapi.Text(in, "PolicyName")
		return one(cmp.Or(given, policyName)), true
	case "kms:trailingdayswithoutkeyusage":
		return c.daysUnused(), true
	case "kms:validto": // in Unix seconds, which both the numeric and the date operators accept
		validTo := kmsapi.Member[*kmsapi.Timestamp](in, "ValidTo")
		if validTo == nil {
			return nil, true
		}
		return one(strconv.FormatInt(int64(*validTo)/1000, 10)), true
	}
	if m, found := parameterConditions[key]; found { // the condition key mirrors one request field
		given, operationHasField := kmsapi.Text(in, m.field) // given is empty if the request omits the field
		if !operationHasField {
			return nil, true
		}
		return one(cmp.Or(given, m.defaultValue)), true
	}
	if create, ok := in.(*kmsapi.CreateGrantRequest); ok {
		return c.grantValues(create, key)
	}
	return nil, false
}

// grantValues looks up the condition keys of a CreateGrant request. A principal that the request
// names by unique ID appears as its ARN, so that the ID does not evade a condition on the ARN.
func (c *conditionContext) grantValues(in *kmsapi.CreateGrantRequest, key string) (values []string, ok bool) {
	switch key {
	case "kms:granteeprincipal":
		return one(c.view.principalARN(c.f, val(in.GranteePrincipal))), true
	case "kms:retiringprincipal":
		return one(c.view.principalARN(c.f, val(in.RetiringPrincipal))), true
	case "kms:granteeserviceprincipal":
		return one(val(in.GranteeServicePrincipal)), true
	case "kms:retiringserviceprincipal":
		return one(val(in.RetiringServicePrincipal)), true
	case "kms:grantconstraintsourcearn":
		if in.Constraints == nil {
			return nil, true
		}
		return one(val(in.Constraints.SourceArn)), true
	case "kms:grantoperations":
		for _, op := range in.Operations {
			values = append(values, string(op))
		}
		return values, true
	}
	return nil, false
}

// constraintTypes returns the values of kms:GrantConstraintType for the grant that is created or retired.
func (c *conditionContext) constraintTypes() (values []string) {
	g := cmp.Or(c.retired, childOf(c.op, c.f.Auth.Input))
	if g != nil && len(g.Equals) > 0 {
		values = append(values, "EncryptionContextEquals")
	}
	if g != nil && len(g.Subset) > 0 {
		values = append(values, "EncryptionContextSubset")
	}
	return values
}

// requestTag returns the values for aws:RequestTag/name. Tag keys match case-insensitively, so
// there can be several.
func requestTag(in kmsapi.Input, name string) (values []string) {
	for _, t := range kmsapi.Member[[]kmsapi.Tag](in, "Tags") {
		if policy.SameName(val(t.TagKey), name) {
			values = append(values, val(t.TagValue))
		}
	}
	return values
}

func tagKeys(in kmsapi.Input) (names []string) {
	if untag, ok := in.(*kmsapi.UntagResourceRequest); ok {
		return untag.TagKeys
	}
	for _, t := range kmsapi.Member[[]kmsapi.Tag](in, "Tags") {
		names = append(names, val(t.TagKey))
	}
	return names
}

// requestAlias returns the value of kms:RequestAlias: the alias name in id, if id is an alias.
func requestAlias(id *string) []string {
	if id == nil {
		return nil
	}
	if name, err := arn.Parse(*id); err == nil && name.Form.IsAlias() {
		return one(name.ID)
	}
	return nil
}

// sameKey returns the value of kms:ReEncryptOnSameKey, or nil if it cannot be determined.
func (c *conditionContext) sameKey() []string {
	in, ok := c.f.Auth.Input.(*kmsapi.ReEncryptRequest)
	if !ok {
		return nil
	}
	// locate evaluates the caller's policies to word the error for a missing key of another account, and they may
	// use this condition key. Leave them out, or the lookup would recurse without end.
	f, auth := c.f, c.f.Auth
	f.Auth = &AuthRequest{Caller: auth.Caller, Policies: new(policy.Policies), Input: in, HideAlias: auth.HideAlias}

	to, err := c.view.locate(f, reEncryptTo, val(in.DestinationKeyId), byKeyOrAlias)
	if err != nil {
		return nil
	}
	if blob, err := ciphertext.Parse(in.CiphertextBlob); err == nil {
		return one(strconv.FormatBool(to.ref == Ref{Account: blob.Key.Account, KeyID: blob.Key.KeyID}))
	}
	if in.SourceKeyId == nil {
		return nil
	}
	from, err := c.view.locate(f, reEncryptFrom, *in.SourceKeyId, byKeyOrAlias)
	if err != nil {
		return nil
	}
	return one(strconv.FormatBool(to.ref == from.ref))
}

// daysUnused returns the value of kms:TrailingDaysWithoutKeyUsage: the whole days since the key's
// last use, or since its creation if it was never used.
func (c *conditionContext) daysUnused() []string {
	if c.target == nil {
		return nil
	}
	since := c.target.key().CreatedAt
	if u, ok := c.view.lastUse(c.target.ref); ok {
		since = u.At
	}
	return one(strconv.FormatInt(max(c.f.Now-since, 0)/day, 10))
}
