package requestgen

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

// This file generates grants and key policies.

// otherAccount returns the account that does not own the key.
func (b *builder) otherAccount() string {
	if b.key.Account == b.g.Accounts[0] {
		return b.g.Accounts[1]
	}
	return b.g.Accounts[0]
}

func (b *builder) principal(account, name string) string {
	return fmt.Sprintf("arn:%s:iam::%s:%s", arn.PartitionOf(b.Region), account, name)
}

// grantee returns the other account's root user, or sometimes another kind of principal.
func (b *builder) grantee() string {
	if b.unusual(0.66) {
		return oneOf(b, b.otherAccount(), b.principal(b.otherAccount(), "role/app"), b.principal(b.key.Account, "root"))
	}
	return b.principal(b.otherAccount(), "root")
}

// retiringAccount returns the account that may retire a grant, or that tries to.
func (b *builder) retiringAccount() string {
	if b.unusual(0.6) {
		return b.key.Account
	}
	return b.otherAccount()
}

func (b *builder) addGrant() {
	in := b.Input
	if !b.g.Steady && b.chance(0.15) { // as for an application in the owner's account
		in["GranteePrincipal"] = b.principal(b.key.Account, "role/app")
		in["Operations"] = []string{"Decrypt"}
		return
	}
	in["GranteePrincipal"] = b.grantee()
	in["RetiringPrincipal"] = b.principal(b.retiringAccount(), "root")
	in["Operations"] = []string{"DescribeKey", "Encrypt", "Decrypt"}
	if b.unusual(0.3) {
		in["Name"] = "named"
	}
}

func (b *builder) addRetirement() {
	b.Account = b.retiringAccount()
	b.Input["KeyId"] = b.key.arnIn(b.Region)
	if b.unusual(0.5) {
		b.Input = object{"GrantToken": b.saved("GrantToken")}
	}
}

// policy returns a key policy whose first statement allows the key's account everything and has the step's text as its
// ID. The usual policy then allows the other account's operations, denies them, or leaves them to grants. An unusual
// one may allow the other account everything, and denies everyone an operation, sometimes on a condition.
func (b *builder) policy() string {
	statement := func(sid, effect, principal, action, condition string) string {
		const format = `{"Sid":%q,"Effect":%q,"Principal":%s,"Action":%s,"Resource":"*"%s}`
		return fmt.Sprintf(format, sid, effect, principal, action, condition)
	}
	sid := strings.ReplaceAll(b.step.Text, " ", "")
	owner, other := b.principal(b.key.Account, "root"), b.principal(b.otherAccount(), "root")
	var statements []string
	if b.unusual(0.8) {
		allowed := fmt.Sprintf(`{"AWS":[%q,%q]}`, owner, oneOf(b, owner, other, b.otherAccount()))
		denied := oneOf(b, "Sign", "Sign", "Encrypt", "DescribeKey", "UpdatePrimaryRegion", "reencrypt*", "De?rypt")
		condition := oneOf(b, "", "", "", `,"Condition":{"StringEquals":{"kms:EncryptionContext:a":"b"}}`)
		statements = []string{
			statement(sid, "Allow", allowed, `"kms:*"`, ""),
			statement("everyone", "Deny", `"*"`, `"kms:`+denied+`"`, condition),
		}
	} else {
		statements = []string{statement(sid, "Allow", `{"AWS":"`+owner+`"}`, `"kms:*"`, "")}
		if effect := oneOf(b, "Allow", "Deny", ""); effect != "" && !b.g.Steady {
			const actions = `["kms:DescribeKey","kms:Encrypt"]`
			statements = append(statements, statement("guest", effect, `{"AWS":"`+other+`"}`, actions, ""))
		}
	}
	switch b.step.Variant {
	case DenyHandoff:
		statements = append(statements, statement("handoff", "Deny", `"*"`, `"kms:UpdatePrimaryRegion"`, ""))
	case LockOut:
		statements = append(statements, statement("lockout", "Deny", `"*"`, `"kms:PutKeyPolicy"`, ""))
	}
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
}
