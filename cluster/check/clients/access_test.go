package clients_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

// statement returns a statement of a key policy.
func statement(effect, principal, action string) string {
	const format = `{"Effect":%q,"Principal":{"AWS":%q},"Action":%q,"Resource":"*"}`
	return fmt.Sprintf(format, effect, principal, action)
}

// putPolicy gives a key a policy with the statements, and one that lets the root user manage the key.
func (s server) putPolicy(key string, statements ...string) {
	statements = append(statements, statement("Allow", rootOf(history.DefaultAccount), "kms:*"))
	policy := `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + `]}`
	s.ok(east, "PutKeyPolicy", input{"KeyId": key, "Policy": policy})
}

// mayBeLate is the reason why a grantee's denial is unjudged.
const mayBeLate = "1 unjudged: a condition, a new grant's delay"

func grantEncrypt(s server) (key string) {
	key, _ = s.create(input{})
	in := input{"KeyId": key, "GranteePrincipal": rootOf(otherAccount), "Operations": []string{"Encrypt"}}
	s.ok(east, "CreateGrant", in)
	return key
}

func TestDelayedGrantIsExcused(t *testing.T) {
	runEdited(t, setup{flags: []string{"--grant-delay", "1m"}}, map[string]editedCase{
		"a denied grantee": {func(s server) {
			key := grantEncrypt(s)
			s.as(otherAccount).encrypt(kmsapi.AccessDeniedException, arnOf(key))
		}, nil, mayBeLate},
	})
}

func TestAccess(t *testing.T) {
	useGrant := func(s server) { s.as(otherAccount).encrypt("", arnOf(grantEncrypt(s))) }
	mark := func(kind string) func(*history.History) {
		return func(h *history.History) { h.Marks = append(h.Marks, history.Mark{Text: kind, Kind: kind}) }
	}
	const denied = kmsapi.AccessDeniedException
	root := rootOf(history.DefaultAccount)
	runEdited(t, setup{}, map[string]editedCase{
		"a replaced policy": {func(s server) {
			key, _ := s.create(input{})
			s.putPolicy(key, statement("Allow", otherAccount, "kms:Enc*"))
			s.as(otherAccount).encrypt("", arnOf(key))
			s.putPolicy(key, statement("Allow", otherAccount, "kms:Decrypt"))
			s.as(otherAccount).encrypt(denied, arnOf(key))
		}, repeatResponse, `222222222222 was authorized for kms:Encrypt .* nor a grant allowed it \(lines 5, 6\)`},
		"an explicit deny": {func(s server) {
			key, _ := s.create(input{})
			s.encrypt("", key)
			s.putPolicy(key, statement("Deny", root, "kms:encrypt"))
			s.encrypt(denied, key)
		}, repeatResponse, "the key policy denied it"},
		"a policy that authorizes itself": {func(s server) {
			key, _ := s.create(input{})
			locked := `{"Statement":[` + statement("Allow", root, "kms:Get*") + `]}`
			s.ok(east, "PutKeyPolicy", input{"KeyId": key, "Policy": locked, "BypassPolicyLockoutSafetyCheck": true})
			open := `{"Statement":[` + statement("Allow", root, "kms:*") + `]}`
			s.want(denied, east, "PutKeyPolicy", input{"KeyId": key, "Policy": open})
		}, repeatResponse, "authorized for kms:PutKeyPolicy"},
		"a revoked grant": {func(s server) {
			key, _ := s.create(input{})
			in := input{"KeyId": key, "GranteePrincipal": rootOf(otherAccount), "Operations": []string{"Encrypt"}}
			grant := s.ok(east, "CreateGrant", in)("GrantId")
			s.as(otherAccount).encrypt("", arnOf(key))
			s.ok(east, "RevokeGrant", input{"KeyId": key, "GrantId": grant})
			s.as(otherAccount).encrypt(denied, arnOf(key))
		}, repeatResponse, `its grant had been removed \(lines 2, 3, 5, 6\)`},
		"a denied grantee": {useGrant, failLast(denied), `and a grant allowed it \(lines 2, 3, 4\)`},
		"a denied grantee that read an older state": {
			useGrant, both(failLast(denied), editLast(func(e *history.Entry) { e.Level = "eventual" })),
			"converged +unjudged",
		},
		"a denied grantee with constraints": {
			useGrant, both(failLast(denied), editAt(2, func(e *history.Entry) { e.Request.Constrained = true })), mayBeLate,
		},
		"a denied grantee under a lag profile": {useGrant, both(failLast(denied), mark(history.KindLag)), mayBeLate},
		"a denied grantee under stale reads":   {useGrant, both(failLast(denied), mark("consistency")), mayBeLate},
		"a denied grantee while its grant is revoked": {useGrant, both(failLast(denied), func(h *history.History) {
			creation := h.Entries[len(h.Entries)-2]
			revocation := history.Entry{
				Client: "other", Region: east, Operation: "RevokeGrant", Start: creation.End + 1, End: creation.End + 1,
				Outcome: history.Unknown, Request: history.Request{Key: creation.Request.Key, Grant: creation.Response.Grant},
			}
			h.Entries = append(h.Entries, revocation)
		}), mayBeLate},
		"a denial by a replaced policy": {func(s server) {
			key, _ := s.create(input{})
			s.putPolicy(key, statement("Deny", root, "kms:Encrypt"))
			s.putPolicy(key)
			s.encrypt("", key)
		}, failLast(denied), "no key policy denied it"},
		"a denial through an alias": {func(s server) {
			key, _ := s.create(input{})
			s.ok(east, "CreateAlias", input{"AliasName": "alias/a", "TargetKeyId": key})
			s.encrypt("", "alias/a")
		}, failLast(denied), "no key policy denied it"},
		"an eventually consistent read": {func(s server) {
			key, _ := s.create(input{})
			s.encrypt("", key)
			s.putPolicy(key, statement("Deny", root, "kms:Encrypt"))
			s.encrypt(denied, key)
		}, both(repeatResponse, editLast(func(e *history.Entry) { e.Level = "eventual" })), "converged +unjudged"},
		"a condition": {func(s server) {
			key, _ := s.create(input{})
			condition := `,"Condition":{"StringEquals":{"kms:CallerAccount":"` + otherAccount + `"}}}`
			s.putPolicy(key, strings.TrimSuffix(statement("Allow", "*", "kms:Encrypt"), "}")+condition)
			s.as(otherAccount).encrypt("", arnOf(key))
		}, nil, "1 unjudged: a key policy or grant has conditions"},
		"a share": {func(s server) {
			key, _ := s.create(input{})
			_, err := s.ChangeShares(s.t.Context(), func([]identity.Share) ([]identity.Share, error) {
				return []identity.Share{{Keys: []string{arnOf(key)}, Principals: []string{otherAccount}}}, nil
			})
			kmstest.OK(s.t, err)
			s.as(otherAccount).encrypt("", arnOf(key))
		}, nil, "1 unjudged: the key may be shared"},
	})
}

func TestAccessOfUsers(t *testing.T) {
	const alice = "arn:aws:iam::000000000000:user/alice"
	file := filepath.Join(t.TempDir(), "identity.yaml")
	kmstest.OK(t, os.WriteFile(file, []byte(`
developmentKeys: true
accounts:
  - id: "000000000000"
    users:
      - name: alice
        policies: [AdministratorAccess]
        accessKeys: [{id: AKIAALICEEXAMPLE0001, secret: alices-secret}]
`), 0o600))
	asAlice := func(s server) server {
		s.key = aws.Credentials{AccessKeyID: "AKIAALICEEXAMPLE0001", SecretAccessKey: "alices-secret"}
		return s
	}
	runEdited(t, setup{flags: []string{"--identity", file}}, map[string]editedCase{
		"a denied user": {func(s server) {
			key, _ := s.create(input{})
			asAlice(s).encrypt("", key)
			s.putPolicy(key, statement("Deny", alice, "kms:Encrypt"))
			s.encrypt("", key)
			asAlice(s).encrypt(kmsapi.AccessDeniedException, key)
		}, repeatResponse, "user/alice was authorized"},
		"another account, without a share": {
			func(s server) {
				key, _ := s.create(input{})
				s.encrypt("", key)
				s.as(otherAccount).encrypt(kmsapi.AccessDeniedException, arnOf(key))
			}, both(repeatResponse, editLast(func(e *history.Entry) { e.Response.Owner = history.DefaultAccount })),
			"neither the key policy nor a grant",
		},
		"a denial that an IAM policy may explain": {func(s server) {
			key, _ := s.create(input{})
			asAlice(s).encrypt("", key)
		}, failLast(kmsapi.AccessDeniedException), "1 unjudged: an IAM policy"},
	})
}

func TestSoftAuthorizationIsExempt(t *testing.T) {
	runEdited(t, setup{flags: []string{"--authorization", "soft"}}, map[string]editedCase{
		"an explicit deny": {func(s server) {
			key, _ := s.create(input{})
			s.putPolicy(key, statement("Deny", "*", "kms:*crypt"), statement("Deny", otherAccount, "kms:DisableKey"))
			s.encrypt("", key)
			s.as(otherAccount).encrypt("", arnOf(key))
			s.as(otherAccount).ok(east, "DisableKey", input{"KeyId": arnOf(key)})
		}, nil, "access +unjudged"},
	})
}
