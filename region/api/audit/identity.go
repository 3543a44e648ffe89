package audit

import (
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/policy"
)

// callerIdentity encodes the caller's CloudTrail userIdentity into the empty buffer buf.
func callerIdentity(buf []byte, c *kmsapi.Call) []byte {
	if caller := identity.CallerOf(c); caller != nil {
		invokedBy := ""
		if c.ViaService != "" {
			invokedBy = c.ViaService + ".amazonaws.com"
		}
		return identityOf(buf, caller, invokedBy)
	}
	o := object{buf} // a caller without an IAM identity acts as the account root
	o.beginUnnamed()
	o.text("type", "Root")
	o.text("principalId", c.Caller.Account)
	o.text("arn", c.Caller.ARN)
	o.text("accountId", c.Caller.Account)
	o.text("accessKeyId", c.Caller.AccessKeyID)
	o.end()
	return o.b
}

// identityOf encodes a CloudTrail userIdentity. If invokedBy is set, it names the service that acts
// on the caller's behalf.
func identityOf(buf []byte, caller *identity.Caller, invokedBy string) []byte {
	o := object{buf}
	o.beginUnnamed()
	o.text("type", kindName(caller.Attrs.Kind))
	o.text("principalId", caller.Attrs.UserID)
	o.text("arn", caller.Attrs.ARN)
	o.text("accountId", caller.Attrs.Account)
	o.text("accessKeyId", caller.AccessKeyID)
	o.text("userName", caller.Attrs.UserName)
	if invokedBy == "" {
		invokedBy = caller.Attrs.Service
	}
	if caller.Temporary {
		session(&o, caller)
	}
	o.text("invokedBy", invokedBy)
	o.end()
	return o.b
}

func kindName(k policy.Kind) string {
	switch k {
	case policy.Root:
		return "Root"
	case policy.User:
		return "IAMUser"
	case policy.RoleSession:
		return "AssumedRole"
	case policy.FederatedUser:
		return "FederatedUser"
	case policy.Service:
		return "AWSService"
	case policy.WebIdentity:
		return "WebIdentityUser"
	}
	return "Unknown"
}

// session writes the CloudTrail sessionContext for temporary credentials.
func session(o *object, caller *identity.Caller) {
	o.begin("sessionContext")
	o.begin("sessionIssuer")
	if role := caller.Attrs.Role; role != "" {
		id, _, _ := strings.Cut(caller.Attrs.UserID, ":")
		o.text("type", "Role")
		o.text("principalId", id)
		o.text("arn", role)
		o.text("accountId", caller.Attrs.Account)
		o.text("userName", role[strings.LastIndexByte(role, '/')+1:])
	}
	o.end()
	o.begin("attributes")
	o.text("creationDate", time.UnixMilli(caller.Attrs.TokenIssued).UTC().Format(time.RFC3339))
	mfa := caller.Attrs.MFA != nil && *caller.Attrs.MFA
	o.text("mfaAuthenticated", map[bool]string{true: "true", false: "false"}[mfa])
	o.end()
	o.text("sourceIdentity", caller.SourceIdentity)
	o.end()
}

// foreignIdentity returns the reduced userIdentity that a key's owner sees for a cross-account
// caller.
func foreignIdentity(caller *identity.Caller, account string) []byte {
	principal := account
	if caller != nil && caller.Attrs.UserID != "" {
		principal = caller.Attrs.UserID
	}
	var o object
	o.beginUnnamed()
	o.text("type", "AWSAccount")
	o.text("principalId", principal)
	o.text("accountId", account)
	o.end()
	return o.b
}
