package integration_test

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/aws-sdk-go-v2/service/sts/types"

	"github.com/meridian-kms/meridian/cluster/chaos/requestgen"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/endpoint"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

const (
	rootARN    = "arn:aws:iam::111122223333:root"
	annARN     = "arn:aws:iam::111122223333:user/ann"
	partnerARN = "arn:aws:iam::111122223333:role/partner"
	allowRoot  = `{"Effect": "Allow", "Principal": {"AWS": "` + rootARN + `"}, "Action": "kms:*", "Resource": "*"}`
	identities = `
developmentKeys: true
accounts:
  - id: "111122223333"
    roles:
      - name: admin
        policies: [AdministratorAccess]
        trustPolicy: {Version: "2012-10-17", Statement: [{Effect: Allow, Principal: {AWS: "` + annARN + `"}, Action: "sts:*"}]}
      - name: partner
        trustPolicy:
          Statement:
            - {Effect: Allow, Principal: {AWS: "` + annARN + `"}, Action: "sts:*", Condition: {StringEquals: {"sts:ExternalId": right}}}
            - Effect: Allow
              Principal: {Federated: accounts.google.com}
              Action: "sts:*"
              Condition: {StringEquals: {"accounts.google.com:sub": ann}}
    users:
      - name: ann
        accessKeys: [{id: AKIAANNEXAMPLE000001, secret: anns-secret-for-tests}]
        inlinePolicies:
          - name: own
            document:
              Version: "2012-10-17"
              Statement:
                - {Effect: Allow, Action: ["kms:ReplicateKey", "kms:ReEncryptFrom"], Resource: "*"}
                - {Effect: Allow, Action: "kms:CreateKey", Resource: "*", Condition: {StringEquals: {"aws:RequestedRegion": us-east-1}}}
                - {Effect: Allow, Action: "kms:CreateAlias", Resource: "arn:aws:kms:*:*:key/*"}
                - {Effect: Deny, Action: "kms:GenerateDataKey", Resource: "*", Condition: {StringLike: {"kms:RequestAlias": "alias/p*"}}}
                - {Effect: Deny, Action: "kms:CreateKey", Resource: "*", Condition: {StringEquals: {"kms:KeySpec": HMAC_256}}}
`
)

var (
	root = endpoint.DevelopmentKey("111122223333")
	ann  = aws.Credentials{AccessKeyID: "AKIAANNEXAMPLE000001", SecretAccessKey: "anns-secret-for-tests"}
)

type object = map[string]any

// explainer is a server with the user ann, and a key. Its clock stands still between requests.
type explainer struct {
	api
	c         *bubbletest.Cluster
	key, blob string
}

func withExplainer(t *testing.T, test func(explainer), flags ...string) {
	file := filepath.Join(t.TempDir(), "identity.yaml")
	kmstest.OK(t, os.WriteFile(file, []byte(identities), 0o600))
	synctest.Test(t, func(t *testing.T) {
		c := bubbletest.Serve(t, bubbletest.Options{}, append(flags, "--regions", east+","+west, "--identity", file)...)
		x := explainer{api: apiOf(t, c), c: c}
		x.key = x.kms("", root, east, "CreateKey", object{"MultiRegion": true})("KeyMetadata.Arn")
		x.blob = x.kms("", root, east, "Encrypt", x.encryption())("CiphertextBlob")
		test(x)
	})
}

// kms sends a request, and fails the test unless it has the given error code.
func (ex explainer) kms(code string, as aws.Credentials, region, operation string, in object) func(path string) string {
	ex.t.Helper()
	out := ex.send(as, region, operation, in)
	if got := endpoint.Text(out, "__type"); got != code {
		ex.t.Fatalf("%s: got %v, want %q", operation, out, code)
	}
	return func(path string) string { return endpoint.Text(out, path) }
}

// send returns the fields of a request's response, and its request ID as "id".
func (ex explainer) send(as aws.Credentials, region, operation string, in object) object {
	body, err := json.Marshal(in)
	kmstest.OK(ex.t, err)
	r, err := client.NewSignedRequest(ex.t.Context(), ex.c.File.Addr(ex.c.File.Port), region, operation, body, as)
	kmstest.OK(ex.t, err)
	resp, err := ex.c.HTTP.Do(r)
	kmstest.OK(ex.t, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	kmstest.OK(ex.t, err)
	out := object{"id": resp.Header.Get("X-Amzn-Requestid")}
	_ = json.Unmarshal(body, &out) // some operations have no output
	return out
}

func (ex explainer) deny(as aws.Credentials, operation string, in object) (id string) {
	ex.t.Helper()
	return ex.kms(kmsapi.AccessDeniedException, as, east, operation, in)("id")
}

// sts returns ann's client.
func (ex explainer) sts() *sts.Client {
	return sts.New(sts.Options{
		Region: east, HTTPClient: ex.c.HTTP, BaseEndpoint: new("http://" + ex.c.File.Addr(ex.c.File.Port)),
		Credentials: credentials.StaticCredentialsProvider{Value: ann},
	})
}

func (ex explainer) denyRole() {
	in := &sts.AssumeRoleInput{RoleArn: new(partnerARN), RoleSessionName: new("ann"), ExternalId: new("wrong")}
	if _, err := ex.sts().AssumeRole(ex.t.Context(), in); err == nil {
		ex.t.Fatal("AssumeRole was allowed")
	}
}

// lockOut sends a key policy that allows only reads.
func (ex explainer) lockOut(operation string, in object) {
	in["Policy"] = `{"Statement": [` + strings.Replace(allowRoot, "kms:*", "kms:Get*", 1) + `]}`
	ex.kms(kmsapi.MalformedPolicyDocumentException, root, east, operation, in)
}

// session returns the credentials of a session that ann begins.
func (ex explainer) session(in sts.AssumeRoleInput) aws.Credentials {
	in.RoleArn, in.RoleSessionName = new("arn:aws:iam::111122223333:role/admin"), new("ann")
	out, err := ex.sts().AssumeRole(ex.t.Context(), &in)
	kmstest.OK(ex.t, err)
	c := out.Credentials
	return aws.Credentials{AccessKeyID: *c.AccessKeyId, SecretAccessKey: *c.SecretAccessKey, SessionToken: *c.SessionToken}
}

func (ex explainer) encryption() object {
	return object{"KeyId": ex.key, "Plaintext": "eA==", "EncryptionContext": object{"app": "shop"}}
}

func (ex explainer) decryption() object {
	return object{"CiphertextBlob": ex.blob, "EncryptionContext": object{"app": "shop"}}
}

func (ex explainer) putPolicy(statements ...string) {
	ex.t.Helper()
	text := `{"Version": "2012-10-17", "Statement": [` + strings.Join(statements, ",") + `]}`
	ex.kms("", root, east, "PutKeyPolicy", object{"KeyId": ex.key, "Policy": text})
}

func denyAll(action, condition string) string {
	return fmt.Sprintf(`{"Effect": "Deny", "Principal": "*", "Action": %q, "Resource": "*", "Condition": %s}`, action, condition)
}

// wantExplained matches a request's explanation with a regular expression. It must have a note only if that has.
// The cause and the next step are included if it mentions "cause: ".
func (ex explainer) wantExplained(request, want string) {
	ex.t.Helper()
	var e controlapi.ExplainedRequest
	kmstest.OK(ex.t, json.Unmarshal([]byte(ex.want("GET /explain?request="+request, "", http.StatusOK, "")), &e))
	got := fmt.Sprintln(e.Request.Operation, e.Request.Error, e.Request.Rule, e.Request.Message)
	if e.ExplainResponse != nil {
		got += view.Reasons(*e.ExplainResponse)
	}
	if e.Caveat != "" {
		got += "note: " + e.Caveat + "\n"
	}
	if strings.Contains(want, "cause: ") {
		got += "cause: " + e.Cause + "\nnext: " + e.Next
	}
	if !regexp.MustCompile("(?s)"+want).MatchString(got) || strings.Contains(got, "note:") != strings.Contains(want, "note:") {
		ex.t.Errorf("got\n%s\nwant %s", got, want)
	}
}

// TestExplainNamesTheCause explains each denial after the key's policy has come to allow everything.
func TestExplainNamesTheCause(t *testing.T) {
	sizetest.Slow(t)
	for name, c := range map[string]struct {
		deny func(x explainer)
		want string
	}{
		"a Deny in the key policy": {func(ex explainer) {
			ex.putPolicy(allowRoot, denyAll("kms:Decrypt", `{"StringNotEquals": {"kms:EncryptionContext:app": "bank"}}`))
			ex.deny(root, "Decrypt", ex.decryption())
		}, `explicit-deny.*statement 2.*StringNotEquals kms:EncryptionContext:app "bank": it is "shop"`},
		"no Allow for another account": {func(ex explainer) {
			ex.deny(endpoint.DevelopmentKey(""), "Decrypt", ex.decryption())
		}, `no statement of the key policy.*the principal arn:aws:iam::000000000000:root is not among`},
		"no Allow in an IAM policy": {func(ex explainer) {
			ex.deny(ann, "Encrypt", ex.encryption())
		}, `no-identity.*the action kms:Encrypt is not among "kms:ReplicateKey"`},
		"a Deny in an IAM policy, about an alias that is gone": {func(ex explainer) {
			ex.kms("", root, east, "CreateAlias", object{"AliasName": "alias/prod", "TargetKeyId": ex.key})
			ex.deny(ann, "GenerateDataKey", object{"KeyId": "alias/prod", "NumberOfBytes": 1})
			time.Sleep(time.Second)
			ex.kms("", root, east, "DeleteAlias", object{"AliasName": "alias/prod"})
		}, `own of user ann, statement 4.*kms:RequestAlias "alias/p\*": it is "alias/prod"`},
		"the constraint of a grant that is gone": {func(ex explainer) {
			grant := ex.kms("", root, east, "CreateGrant", object{
				"KeyId": ex.key, "GranteePrincipal": annARN, "Operations": []string{"Decrypt"},
				"Constraints": object{"EncryptionContextEquals": object{"app": "bank"}},
			})("GrantId")
			ex.deny(ann, "Decrypt", ex.decryption())
			ex.kms("", root, east, "RevokeGrant", object{"KeyId": ex.key, "GrantId": grant})
		}, `near:  grant .*EncryptionContextEquals "app"="bank": it is "app"="shop"`},
		"the parameters of a grant": {func(ex explainer) {
			ex.putPolicy(allowRoot, denyAll("kms:CreateGrant",
				`{"ForAnyValue:StringEquals": {"kms:GrantOperations": "Decrypt", "kms:EncryptionContextKeys": "app"}}`))
			ex.deny(root, "CreateGrant", object{
				"KeyId": ex.key, "GranteePrincipal": annARN, "Operations": []string{"Encrypt", "Decrypt"},
				"Constraints": object{"EncryptionContextSubset": object{"app": "bank"}},
			})
		}, `explicit-deny.*it is "Encrypt", "Decrypt".*it is "app"`},
		"a date, compared as a date and as a number": {func(ex explainer) {
			ex.key = ex.kms("", root, east, "CreateKey", object{"Origin": "EXTERNAL"})("KeyMetadata.Arn")
			ex.putPolicy(allowRoot, denyAll("kms:ImportKeyMaterial", `{
				"DateGreaterThan": {"kms:ValidTo": "2000-01-01"}, "NumericEquals": {"kms:ValidTo": "946700000.0"}}`))
			token := ex.kms("", root, east, "GetParametersForImport", object{
				"KeyId": ex.key, "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048",
			})("ImportToken")
			ex.deny(root, "ImportKeyMaterial", object{
				"KeyId": ex.key, "ImportToken": token, "EncryptedKeyMaterial": "eA==", "ValidTo": 946700000,
			})
		}, `explicit-deny.*it is "946700000"`},
		"the time of the request": {func(ex explainer) {
			ex.putPolicy(allowRoot, denyAll("kms:Encrypt", `{"DateGreaterThan": {"aws:CurrentTime": "2000-01-01T00:30:00Z"}}`))
			time.Sleep(time.Hour)
			ex.deny(root, "Encrypt", ex.encryption())
		}, `explicit-deny.*it is "2000-01-01T01:00:`},
		"the second permission of CreateKey": {func(ex explainer) {
			ex.deny(ann, "CreateKey", object{"Tags": []object{{"TagKey": "a", "TagValue": "b"}}})
		}, `no-identity\): \S+, kms:TagResource, on \S+:key/\* `},
		"the permission for an alias": {func(ex explainer) {
			ex.deny(ann, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": ex.key})
		}, `no-identity.*the resource \S+:alias/a is not among`},
		"the destination of ReEncrypt": {func(ex explainer) {
			other := ex.kms("", root, east, "CreateKey", object{"Description": "other"})("KeyMetadata.KeyId")
			ex.deny(ann, "ReEncrypt", object{
				"CiphertextBlob": ex.blob, "SourceEncryptionContext": object{"app": "shop"}, "DestinationKeyId": other,
			})
		}, `no-identity\): \S+, kms:ReEncryptTo, on \S+:key/[0-9a-f]`},
		"the Region of a new replica": {func(ex explainer) {
			ex.deny(ann, "ReplicateKey", object{"KeyId": ex.key, "ReplicaRegion": west})
		}, `^ReplicateKey .*kms:CreateKey, on \* in eu-west-1.*aws:RequestedRegion "us-east-1": it is "eu-west-1"`},
		"a ciphertext from another Region": {func(ex explainer) {
			ex.kms(kmsapi.AccessDeniedException, root, west, "Decrypt", ex.decryption())
		}, `cause: The request needs a key that did not exist`},
		"a ciphertext from another Region, with the KeyId of a local key": {func(ex explainer) {
			in := ex.decryption()
			in["KeyId"] = ex.kms("", root, west, "CreateKey", object{})("KeyMetadata.Arn")
			ex.kms(kmsapi.AccessDeniedException, root, west, "Decrypt", in)
		}, `cause: The request needs a key that did not exist`},
		"the ciphertext's key, although KeyId names another": {func(ex explainer) {
			ex.putPolicy(allowRoot, denyAll("kms:Decrypt", `{"Null": {"kms:EncryptionContext:app": "false"}}`))
			in := ex.decryption()
			in["KeyId"] = ex.kms("", root, east, "CreateKey", object{})("KeyMetadata.Arn")
			ex.deny(root, "Decrypt", in)
		}, `explicit-deny.*:key/mrk-.*statement 2`},
		"the ciphertext's key, although SourceKeyId names another": {func(ex explainer) {
			ex.putPolicy(allowRoot, denyAll("kms:ReEncryptFrom", `{"Null": {"kms:EncryptionContext:app": "true"}}`))
			other := ex.kms("", root, east, "CreateKey", object{})("KeyMetadata.Arn")
			ex.deny(root, "ReEncrypt", object{"CiphertextBlob": ex.blob, "SourceKeyId": other, "DestinationKeyId": other})
		}, `explicit-deny.*:key/mrk-.*statement 2`},
		"the key policy of the new primary": {func(ex explainer) {
			deny := denyAll("kms:UpdatePrimaryRegion", `{"Bool": {"aws:ViaAWSService": "true"}}`)
			ex.kms("", root, east, "ReplicateKey", object{
				"KeyId": ex.key, "ReplicaRegion": west, "Policy": `{"Statement": [` + allowRoot + "," + deny + `]}`,
			})
			time.Sleep(time.Second)
			ex.deny(root, "UpdatePrimaryRegion", object{"KeyId": ex.key, "PrimaryRegion": west})
		}, `explicit-deny.* in eu-west-1 .*it is "true"`},
		"the key spec of a new replica": {func(ex explainer) {
			in := object{"MultiRegion": true, "KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"}
			key := ex.kms("", root, east, "CreateKey", in)("KeyMetadata.Arn")
			ex.deny(ann, "ReplicateKey", object{"KeyId": key, "ReplicaRegion": west})
		}, `explicit-deny.*kms:KeySpec "HMAC_256": it is "HMAC_256"`},
		"the lockout check of CreateKey": {func(ex explainer) {
			ex.lockOut("CreateKey", object{})
		}, `^CreateKey .*note: +this is the lockout[^;]*kms:PutKeyPolicy is not among "kms:Get`},
		"the lockout check of PutKeyPolicy": {func(ex explainer) {
			ex.lockOut("PutKeyPolicy", object{"KeyId": ex.key})
		}, `^PutKeyPolicy .*note: +this is the lockout[^;]*kms:PutKeyPolicy is not among "kms:Get`},
		"the lockout check of a new replica": {func(ex explainer) {
			ex.lockOut("ReplicateKey", object{"KeyId": ex.key, "ReplicaRegion": west})
		}, `^ReplicateKey .* in eu-west-1 .*note: +this is the lockout[^;]*kms:PutKeyPolicy is not among "kms:Get`},
		"a trust policy": {explainer.denyRole, `^AssumeRole .*trust policy.*sts:ExternalId "right": it is "wrong"`},
		"a web identity": {func(ex explainer) {
			const claims = `{"iss": "https://accounts.google.com", "sub": "bob", "aud": "app", "exp": 4e9}`
			token := "e30." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".x"
			_, _ = ex.sts().AssumeRoleWithWebIdentity(ex.t.Context(), &sts.AssumeRoleWithWebIdentityInput{
				RoleArn: new(partnerARN), RoleSessionName: new("bob"), WebIdentityToken: &token,
			})
		}, `accounts.google.com:sub "ann": it is "bob"`},
		"a federated user": {func(ex explainer) {
			_, _ = ex.sts().GetFederationToken(ex.t.Context(), &sts.GetFederationTokenInput{Name: new("bob")})
		}, `no-identity\): \S+, sts:GetFederationToken, on \S+federated-user/bob`},
		"a grant that the caller may not retire": {func(ex explainer) {
			ex.putPolicy(allowRoot, denyAll("kms:RetireGrant", `{"Null": {"aws:userid": "false"}}`))
			in := object{"KeyId": ex.key, "GranteePrincipal": annARN, "Operations": []string{"Decrypt"}}
			token := ex.kms("", root, east, "CreateGrant", in)("GrantToken")
			in["RetiringPrincipal"] = annARN
			ex.kms("", root, east, "CreateGrant", in)
			ex.deny(ann, "RetireGrant", object{"GrantToken": token})
		}, `no-identity\): \S+, kms:RetireGrant.*via: +grant`},
		"a missing set operator": {func(ex explainer) {
			deny := denyAll("kms:Encrypt", `{"StringEquals": {"kms:EncryptionContextKeys": "app"}}`)
			ex.putPolicy(allowRoot, strings.Replace(deny, "Deny", "Allow", 1))
			ex.deny(ann, "Encrypt", ex.encryption())
		}, `note: .*statement 2.*can never match.*ForAnyValue`},
		"a session tag": {func(ex explainer) {
			ex.putPolicy(allowRoot, denyAll("kms:Encrypt", `{"StringNotEquals": {"aws:PrincipalTag/team": "bank"}}`))
			ex.deny(ex.session(sts.AssumeRoleInput{Tags: []types.Tag{{Key: new("team"), Value: new("shop")}}}), "Encrypt", ex.encryption())
		}, `explicit-deny.*aws:PrincipalTag/team "bank": it is "shop"`},
		"a session policy, which is not recorded": {func(ex explainer) {
			text := `{"Statement": {"Effect": "Allow", "Action": "kms:ListKeys", "Resource": "*"}}`
			ex.deny(ex.session(sts.AssumeRoleInput{Policy: &text}), "Encrypt", ex.encryption())
		}, `no session policy allows.*note: +this result differs.*note: the caller had a session policy`},
	} {
		t.Run(name, func(t *testing.T) {
			withExplainer(t, func(ex explainer) {
				c.deny(ex)
				ex.putPolicy(`{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}`)
				ex.wantExplained("", c.want)
			})
		})
	}
}

func TestExplainSelectsTheRequest(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		ex.want("GET /explain", "", http.StatusBadRequest, "found no request that failed")
		first := ex.deny(ann, "Encrypt", ex.encryption())
		ex.deny(ann, "DisableKey", object{"KeyId": ex.key})
		ex.wantExplained("", "^DisableKey")
		ex.wantExplained("3", "^Encrypt AccessDeniedException")
		ex.wantExplained(first, "^Encrypt AccessDeniedException")
		ex.want("GET /explain?request=5", "", http.StatusBadRequest, "found no request 5")
		ex.want("GET /explain?region="+west, "", http.StatusBadRequest, "found no request that failed")

		for request, want := range map[string]string{first: "kms:Encrypt", "": "kms:DisableKey"} {
			var e controlapi.ExplainedRequest
			withoutGateway := controlapi.Direct(ex.c.Cluster.Cluster)
			kmstest.OK(ex.t, withoutGateway.Do(ex.t.Context(), http.MethodGet, "/explain?request="+request, nil, &e))
			if e.Action != want || e.Reason != "no-identity" || e.Request.Error != "AccessDenied" {
				ex.t.Errorf("from the audit log alone, got %+v for %s", e, want)
			}
		}

		ex.denyRole()
		ex.wantExplained("", "^AssumeRole")
		ex.want("GET /explain?region="+west, "", http.StatusBadRequest, "found no request that failed")
		ex.lockOut("CreateKey", object{})
		ex.kms(kmsapi.MalformedPolicyDocumentException, root, east, "PutKeyPolicy", object{"KeyId": ex.key, "Policy": "{"})
		ex.wantExplained("", "^PutKeyPolicy.*problem: The policy is not valid JSON")

		ex.want("POST /reset", "{}", http.StatusNoContent, "")
		ex.want("GET /explain", "", http.StatusBadRequest, "found no request that failed")
	})
}

func TestExplainOtherOutcomes(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		ex.wantExplained("1", `allowed \(root\).*kms:CreateKey, on \* `)
		ex.putPolicy(allowRoot, denyAll("kms:TagResource", `{"Null": {"aws:TagKeys": "false"}}`))
		ex.wantExplained("2", `allowed \(root\).*kms:Encrypt`)
		ex.wantExplained("3", `allowed \(root\).*Enable IAM User Permissions`) // the policy that it replaced

		ex.kms("", root, east, "DisableKey", object{"KeyId": ex.key})
		ex.wantExplained(ex.kms(kmsapi.DisabledException, root, east, "Encrypt", ex.encryption())("id"), `is disabled.\n$`)
		ex.wantExplained(ex.kms(kmsapi.UnrecognizedClientException, aws.Credentials{AccessKeyID: "x", SecretAccessKey: "y"},
			east, "ListKeys", object{})("id"), "security token .* is invalid")

		ex.want("POST /rules", `{"effect": "error", "error": "AccessDeniedException", "count": 1}`, 201, "")
		ex.deny(root, "Encrypt", ex.encryption())
		ex.wantExplained("", `^Encrypt AccessDeniedException r1 User: [^\n]*\n$`)
		ex.want("POST /rules", `{"effect": "outage", "count": 1}`, 201, "")
		id := ex.kms(kmsapi.KMSInternalException, root, east, "ListKeys", object{})("id")
		ex.wantExplained(id, `^ListKeys KMSInternalException r2 \w`)
	})
}

func TestExplainAdmitsAnotherResult(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		ex.deny(ann, "Encrypt", ex.encryption())
		changed := strings.Replace(identities, "kms:ReplicateKey", "kms:Encrypt", 1)
		kmstest.OK(ex.t, os.WriteFile(filepath.Join(string(ex.c.Dir), "identity.yaml"), []byte(changed), 0o600))
		time.Sleep(5 * time.Second)
		ex.wantExplained("", `allowed \(identity\).*note: +this result differs from the response`)
	})
}

func TestExplainSoftDenial(t *testing.T) {
	withExplainer(t, func(ex explainer) {
		ex.wantExplained(ex.kms("", ann, east, "Encrypt", ex.encryption())("id"), `denied .*note: .*authorization is soft`)
	}, "--authorization", "soft")
}

// TestExplainReproducesRandomRequests sends requests of two accounts that keep changing policies, grants and
// aliases. Afterwards, the explanation of each must agree with its response.
func TestExplainReproducesRandomRequests(t *testing.T) {
	sizetest.Slow(t)
	withExplainer(t, func(ex explainer) {
		var ids, operations []string
		g := requestgen.Generator{Accounts: [2]string{"111122223333", "444455556666"}, Unusual: true}
		g.Send = func(_ context.Context, r requestgen.Request) requestgen.Response {
			out := ex.send(endpoint.DevelopmentKey(r.Account), r.Region, r.Operation, r.Input)
			ids = append(ids, endpoint.Text(out, "id"))
			code := endpoint.Text(out, "__type")
			return requestgen.Response{OK: code == "", Output: out, Code: code}
		}
		for op := range kmsapi.Operations() {
			isSlow := strings.Contains(op.Name, "Import") || strings.Contains(op.Name, "KeyPair")
			if !isSlow && !strings.Contains(op.Name, "KeyStore") && op.Name != "CreateKey" {
				operations = append(operations, op.Name)
			}
		}
		operations = append(operations, slices.Repeat([]string{"PutKeyPolicy", "CreateGrant", "Encrypt", "CreateAlias"}, 3)...)
		random, regions := rand.New(rand.NewPCG(uint64(sizetest.Seed(t, 1)), 0)), []string{east, east, west}
		var key *requestgen.Key
		for n := range sizetest.Budget(t, 300) {
			s := requestgen.Step{
				Operation: operations[random.IntN(len(operations))], Region: regions[random.IntN(3)], Other: west,
				Alias: "alias/a", Text: "text", Plaintext: []byte("x"), CrossAccount: random.IntN(4) == 0, Seed: random.Uint64(),
			}
			if n%50 == 0 {
				s.Region, s.CrossAccount = east, false
				spec := requestgen.Spec{Account: g.Accounts[0], Kind: requestgen.Symmetric, MultiRegion: true}
				key = cmp.Or(g.Create(ex.t.Context(), spec, s, west), key)
			}
			g.Do(ex.t.Context(), key, s)
			time.Sleep(10 * time.Millisecond)
		}
		denials := 0
		for _, id := range ids {
			text := ex.want("GET /explain?request="+id, "", http.StatusOK, "")
			if strings.Contains(text, "differs from the response") || strings.Contains(text, "cannot be evaluated") || strings.Contains(text, "names no policy") {
				ex.t.Error(text)
			}
			denials += strings.Count(text, `"allowed":false`)
		}
		if denials == 0 {
			ex.t.Error("no denial was evaluated")
		}
	})
}
