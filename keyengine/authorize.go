package keyengine

import (
	"cmp"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// This file implements authorization. Each operation authorizes after finding its key and before
// checking the key's state, so a denied caller learns nothing about the key. Internal requests (nil
// Facts.Auth) skip authorization.

// authCheck bundles the inputs of one policy evaluation so that they need a single allocation.
type authCheck struct {
	request  policy.Request
	policies policy.Policies
	context  conditionContext
	grants   keyGrants
}

// authorize checks that the caller has the permission op, given without "kms:", on the key.
func (t *target) authorize(f Facts, op string) error { return t.checkAccess(f, op, false) }

// authorizeFromCiphertext is like authorize for a key that was identified by a ciphertext instead
// of a KeyId parameter.
func (t *target) authorizeFromCiphertext(f Facts, op string) error { return t.checkAccess(f, op, true) }

// checkAccess evaluates the policies and grants that govern op on the key.
func (t *target) checkAccess(f Facts, op string, fromCiphertext bool) error {
	a := f.Auth
	if a == nil {
		return nil
	}
	check, err := t.authCheck(f, op)
	if check == nil {
		return err
	}
	check.request.Resource.FromCiphertext = fromCiphertext
	check.grants = keyGrants{t: t, a: a, now: f.Now, child: childOf(op, a.Input)}
	check.policies.Grants = &check.grants
	decision := a.evaluate(&check.request, &check.policies)
	return a.enforce(kmsapi.CheckKey, &check.request, decision, "")
}

// authCheck prepares the inputs for evaluating the policies for op on the key; grants are not
// included. A nil *authCheck means that the outcome is already known: the request is allowed if the
// error is nil too.
func (t *target) authCheck(f Facts, op string) (*authCheck, error) {
	a := f.Auth
	key, err := t.parsed()
	if err != nil {
		return nil, err
	}
	check := &authCheck{
		request: policy.Request{
			Principal: a.Caller, Action: action(op), Region: t.view.place.Region, Now: f.Now,
			Resource:          policy.Resource{ARN: t.arn, Account: t.ref.Account, Tags: key.tags},
			EncryptionContext: a.encryptionContext(op),
		},
		policies: *a.Policies,
		context:  conditionContext{f: f, op: op, view: t.view, target: t, account: t.ref.Account},
	}
	check.request.Context = &check.context
	check.policies.Resource = cmp.Or(a.PolicyOverride, key.document)
	_, check.policies.Shared = t.sharedPolicy(a)
	if check.policies.Resource == nil {
		denial := policy.Decision{Reason: policy.NoResource}
		return nil, a.enforce(kmsapi.CheckKey, &check.request, denial, "the key policy cannot be read: ")
	}
	return check, nil
}

// action returns the IAM action name for op by adding the "kms:" prefix.
func action(op string) string {
	switch op { // avoid an allocation for the most frequent operations
	case "Encrypt":
		return "kms:Encrypt"
	case "Decrypt":
		return "kms:Decrypt"
	case "GenerateDataKey":
		return "kms:GenerateDataKey"
	}
	return "kms:" + op
}

// AuthorizeResource authorizes op on a resource other than a key, so no key policy applies. The
// resource is an alias ARN, a principal ARN or "*".
func (v *View) AuthorizeResource(f Facts, op, resource string) error {
	a := f.Auth
	if a == nil {
		return nil
	}
	q := v.resourceRequest(f, op, policy.Resource{ARN: resource, Account: a.Caller.Account})
	p := *a.Policies
	p.IdentityOnly = true
	return a.enforce(kmsapi.CheckIdentity, &q, a.evaluate(&q, &p), "")
}

func (v *View) resourceRequest(f Facts, op string, r policy.Resource) policy.Request {
	return policy.Request{
		Principal: f.Auth.Caller, Action: "kms:" + op, Region: v.place.Region, Now: f.Now,
		Resource: r,
		Context:  &conditionContext{f: f, op: op, view: v, account: r.Account},
	}
}

// deniedMissing returns AccessDeniedException for a key whose nonexistence must stay hidden. The
// error is identical to the one for an existing key whose policy does not allow the caller.
func (v *View) deniedMissing(f Facts, op string, r policy.Resource) error {
	a := f.Auth
	if a == nil {
		caller := &policy.Principal{ARN: f.Caller.ARN, Account: f.Caller.Account}
		q := policy.Request{Principal: caller, Action: "kms:" + op, Resource: r}
		d := policy.Decision{Reason: policy.NoResource}
		return apiError(kmsapi.AccessDeniedException, "%s", d.Message(&q))
	}
	q := v.resourceRequest(f, op, r)
	p := *a.Policies
	if r.Account == f.Caller.Account { // assume the default key policy, so that IAM denials read as for an existing key
		p.Resource, _ = policy.Parse(policy.Default(v.place.Partition, r.Account))
	}
	d := a.evaluate(&q, &p)
	if d.Allowed {
		d = policy.Decision{Reason: policy.NoResource}
	}
	hard := *a
	hard.AuditOnly = false // even audit-only mode cannot proceed without a key
	return hard.enforce(kmsapi.CheckMissingKey, &q, d, "")
}

func (a *AuthRequest) evaluate(r *policy.Request, p *policy.Policies) policy.Decision {
	switch {
	case a.Evaluate != nil:
		return a.Evaluate(r, p)
	case a.Explain:
		return policy.Explain(r, p)
	}
	return policy.Evaluate(r, p)
}

// enforce reports a policy decision to the OnDecision callback and turns a denial into
// AccessDeniedException. The note is prepended to the error message.
func (a *AuthRequest) enforce(check kmsapi.Check, r *policy.Request, d policy.Decision, note string) error {
	if d.Allowed && a.OnDecision == nil {
		return nil
	}
	message := ""
	if !d.Allowed {
		message = note + d.Message(r)
	}
	// Audit-only mode still rejects operations that never work across accounts.
	soft := a.AuditOnly && !d.Allowed && d.Reason != policy.NoCrossAccount
	if a.OnDecision != nil {
		a.OnDecision(AuthDecision{
			Action:    r.Action,
			Resource:  r.Resource.ARN,
			Account:   r.Resource.Account,
			Principal: r.Principal.ARN,
			Decision:  d,
			Message:   message,
			AuditOnly: soft,
		})
	}
	if d.Allowed || soft {
		return nil
	}
	denial := &kmsapi.Denial{
		Check:    check,
		Action:   r.Action,
		Resource: r.Resource.ARN,
		AtMillis: r.Now,
		Reason:   d.Reason.String(),
	}
	return &kmsapi.Error{Code: kmsapi.AccessDeniedException, Message: message, Denial: denial}
}

// authorizeCreate checks that the caller may create a key and, if tags are given, tag it.
func (v *View) authorizeCreate(f Facts, op string, tags []kmsapi.Tag) error {
	if err := v.AuthorizeResource(f, op, "*"); err != nil {
		return err
	}
	if len(tags) == 0 {
		return nil
	}
	return v.authorizeNewTags(f)
}

// authorizeNewTags checks that the caller may tag a key that has no ID yet, which takes a permission on all keys.
func (v *View) authorizeNewTags(f Facts) error {
	allKeys := v.place.keyARN(v.place.Region, Ref{Account: f.Caller.Account, KeyID: "*"})
	return v.AuthorizeResource(f, "TagResource", allKeys)
}

// authorizeKeyRole checks that the caller may create the service-linked role that a multi-Region key
// needs, if the account lacks it. AWS creates the role with the first such key, so an account that has
// had one in this Region has the role. Internal requests, which have no f.Auth, are not checked.
func (v *View) authorizeKeyRole(f Facts) error {
	account := f.Caller.Account
	if f.Auth == nil || f.Auth.Accounts == nil || f.Auth.Accounts.HasMultiRegionKeyRole(account) {
		return nil
	}
	multiRegionPrefix := familyRow(Ref{Account: account, KeyID: "mrk-"})
	const limit = 1
	if hadMultiRegionKey := len(keysWith(v.rows, multiRegionPrefix, limit)) > 0; hadMultiRegionKey {
		return nil
	}
	return v.authorizeRoleCreation(f)
}

// authorizeRoleCreation authorizes the request that KMS would send to IAM on the caller's behalf.
func (v *View) authorizeRoleCreation(f Facts) error {
	account := f.Caller.Account
	const service = "mrk.kms.amazonaws.com"
	role := "arn:" + v.place.Partition + ":iam::" + account + ":role/aws-service-role/" + service +
		"/AWSServiceRoleForKeyManagementServiceMultiRegionKeys"
	auth := *f.Auth
	auth.Input = &kmsapi.CreateKeyRequest{} // the key's tags are not part of the request to IAM
	auth.Overrides = policy.Values{"iam:awsservicename": {service}}
	auth.ViaService = viaKMS
	f.Auth = &auth
	request := v.resourceRequest(f, "CreateServiceLinkedRole", policy.Resource{ARN: role, Account: account})
	request.Action = "iam:CreateServiceLinkedRole"
	if v.place.Partition == "aws" {
		request.Region = "us-east-1" // IAM's only endpoint
	}
	policies := *auth.Policies
	policies.IdentityOnly = true
	const noMessagePrefix = ""
	return auth.enforce(kmsapi.CheckKeyRole, &request, auth.evaluate(&request, &policies), noMessagePrefix)
}
