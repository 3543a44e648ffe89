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
func (x explainer) kms(code string, as aws.Credentials, region, operation string, in object) func(path string) string {
	x.t.Helper()
	out := x.send(as, region, operation, in)
	if got := endpoint.Text(out, "__type"); got != code {
		x.t.Fatalf("%s: got %v, want %q", operation, out, code)
	}
	return func(path string) string { return endpoint.Text(out, path) }
}

// send returns the fields of a request's response, and its request ID as "id".
func (x explainer) send(as aws.Credentials, region, operation string, in object) object {
	body, err := json.Marshal(in)
	kmstest.OK(x.t, err)
	r, err := client.NewSignedRequest(x.t.Context(), x.c.File.Addr(x.c.File.Port), region, operation, body, as)
	kmstest.OK(x.t, err)
	resp, err := x.c.HTTP.Do(r)
	kmstest.OK(x.t, err)
	defer resp.Body.Close()
	body, err = io.ReadAll(resp.Body)
	kmstest.OK(x.t, err)
	out := object{"id": resp.Header.Get("X-Amzn-Requestid")}
	_ = json.Unmarshal(body, &out) // some operations have no output
	return out
}

func (x explainer) deny(as aws.Credentials, operation string, in object) (id string) {
	x.t.Helper()
	return x.kms(kmsapi.AccessDeniedException, as, east, operation, in)("id")
}

// sts returns ann's client.
func (x explainer) sts() *sts.Client {
	return sts.New(sts.Options{
		Region: east, HTTPClient: x.c.HTTP, BaseEndpoint: new("http://" + x.c.File.Addr(x.c.File.Port)),
		Credentials: credentials.StaticCredentialsProvider{Value: ann},
	})
}

func (x explainer) denyRole() {
	in := &sts.AssumeRoleInput{RoleArn: new(partnerARN), RoleSessionName: new("ann"), ExternalId: new("wrong")}
	if _, err := x.sts().AssumeRole(x.t.Context(), in); err == nil {
		x.t.Fatal("AssumeRole was allowed")
	}
}

// lockOut sends a key policy that allows only reads.
func (x explainer) lockOut(operation string, in object) {
	in["Policy"] = `{"Statement": [` + strings.Replace(allowRoot, "kms:*", "kms:Get*", 1) + `]}`
	x.kms(kmsapi.MalformedPolicyDocumentException, root, east, operation, in)
}

// session returns the credentials of a session that ann begins.
func (x explainer) session(in sts.AssumeRoleInput) aws.Credentials {
	in.RoleArn, in.RoleSessionName = new("arn:aws:iam::111122223333:role/admin"), new("ann")
	out, err := x.sts().AssumeRole(x.t.Context(), &in)
	kmstest.OK(x.t, err)
	c := out.Credentials
	return aws.Credentials{AccessKeyID: *c.AccessKeyId, SecretAccessKey: *c.SecretAccessKey, SessionToken: *c.SessionToken}
}

func (x explainer) encryption() object {
	return object{"KeyId": x.key, "Plaintext": "eA==", "EncryptionContext": object{"app": "shop"}}
}

func (x explainer) decryption() object {
	return object{"CiphertextBlob": x.blob, "EncryptionContext": object{"app": "shop"}}
}

func (x explainer) putPolicy(statements ...string) {
	x.t.Helper()
	text := `{"Version": "2012-10-17", "Statement": [` + strings.Join(statements, ",") + `]}`
	x.kms("", root, east, "PutKeyPolicy", object{"KeyId": x.key, "Policy": text})
}

func denyAll(action, condition string) string {
	return fmt.Sprintf(`{"Effect": "Deny", "Principal": "*", "Action": %q, "Resource": "*", "Condition": %s}`, action, condition)
}

// wantExplained matches a request's explanation with a regular expression. It must have a note only if that has.
// The cause and the next step are included if it mentions "cause: ".
func (x explainer) wantExplained(request, want string) {
	x.t.Helper()
	var e controlapi.ExplainedRequest
	kmstest.OK(x.t, json.Unmarshal([]byte(x.want("GET /explain?request="+request, "", http.StatusOK, "")), &e))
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
		x.t.Errorf("got\n%s\nwant %s", got, want)
	}
}

// TestExplainNamesTheCause explains each denial after the key's policy has come to allow everything.
func TestExplainNamesTheCause(t *testing.T) {
	sizetest.Slow(t)
	for name, c := range map[string]struct {
		deny func(x explainer)
		want string
	}{
		"a Deny in the key policy": {func(x explainer) {
			x.putPolicy(allowRoot, denyAll("kms:Decrypt", `{"StringNotEquals": {"kms:EncryptionContext:app": "bank"}}`))
			x.deny(root, "Decrypt", x.decryption())
		}, `explicit-deny.*statement 2.*StringNotEquals kms:EncryptionContext:app "bank": it is "shop"`},
		"no Allow for another account": {func(x explainer) {
			x.deny(endpoint.DevelopmentKey(""), "Decrypt", x.decryption())
		}, `no statement of the key policy.*the principal arn:aws:iam::000000000000:root is not among`},
		"no Allow in an IAM policy": {func(x explainer) {
			x.deny(ann, "Encrypt", x.encryption())
		}, `no-identity.*the action kms:Encrypt is not among "kms:ReplicateKey"`},
		"a Deny in an IAM policy, about an alias that is gone": {func(x explainer) {
			x.kms("", root, east, "CreateAlias", object{"AliasName": "alias/prod", "TargetKeyId": x.key})
			x.deny(ann, "GenerateDataKey", object{"KeyId": "alias/prod", "NumberOfBytes": 1})
			time.Sleep(time.Second)
			x.kms("", root, east, "DeleteAlias", object{"AliasName": "alias/prod"})
		}, `own of user ann, statement 4.*kms:RequestAlias "alias/p\*": it is "alias/prod"`},
		"the constraint of a grant that is gone": {func(x explainer) {
			grant := x.kms("", root, east, "CreateGrant", object{
				"KeyId": x.key, "GranteePrincipal": annARN, "Operations": []string{"Decrypt"},
				"Constraints": object{"EncryptionContextEquals": object{"app": "bank"}},
			})("GrantId")
			x.deny(ann, "Decrypt", x.decryption())
			x.kms("", root, east, "RevokeGrant", object{"KeyId": x.key, "GrantId": grant})
		}, `near:  grant .*EncryptionContextEquals "app"="bank": it is "app"="shop"`},
		"the parameters of a grant": {func(x explainer) {
			x.putPolicy(allowRoot, denyAll("kms:CreateGrant",
				`{"ForAnyValue:StringEquals": {"kms:GrantOperations": "Decrypt", "kms:EncryptionContextKeys": "app"}}`))
			x.deny(root, "CreateGrant", object{
				"KeyId": x.key, "GranteePrincipal": annARN, "Operations": []string{"Encrypt", "Decrypt"},
				"Constraints": object{"EncryptionContextSubset": object{"app": "bank"}},
			})
		}, `explicit-deny.*it is "Encrypt", "Decrypt".*it is "app"`},
		"a date, compared as a date and as a number": {func(x explainer) {
			x.key = x.kms("", root, east, "CreateKey", object{"Origin": "EXTERNAL"})("KeyMetadata.Arn")
			x.putPolicy(allowRoot, denyAll("kms:ImportKeyMaterial", `{
				"DateGreaterThan": {"kms:ValidTo": "2000-01-01"}, "NumericEquals": {"kms:ValidTo": "946700000.0"}}`))
			token := x.kms("", root, east, "GetParametersForImport", object{
				"KeyId": x.key, "WrappingAlgorithm": "RSAES_OAEP_SHA_256", "WrappingKeySpec": "RSA_2048",
			})("ImportToken")
			x.deny(root, "ImportKeyMaterial", object{
				"KeyId": x.key, "ImportToken": token, "EncryptedKeyMaterial": "eA==", "ValidTo": 946700000,
			})
		}, `explicit-deny.*it is "946700000"`},
		"the time of the request": {func(x explainer) {
			x.putPolicy(allowRoot, denyAll("kms:Encrypt", `{"DateGreaterThan": {"aws:CurrentTime": "2000-01-01T00:30:00Z"}}`))
			time.Sleep(time.Hour)
			x.deny(root, "Encrypt", x.encryption())
		}, `explicit-deny.*it is "2000-01-01T01:00:`},
		"the second permission of CreateKey": {func(x explainer) {
			x.deny(ann, "CreateKey", object{"Tags": []object{{"TagKey": "a", "TagValue": "b"}}})
		}, `no-identity\): \S+, kms:TagResource, on \S+:key/\* `},
		"the permission for an alias": {func(x explainer) {
			x.deny(ann, "CreateAlias", object{"AliasName": "alias/a", "TargetKeyId": x.key})
		}, `no-identity.*the resource \S+:alias/a is not among`},
		"the destination of ReEncrypt": {func(x explainer) {
			other := x.kms("", root, east, "CreateKey", object{"Description": "other"})("KeyMetadata.KeyId")
			x.deny(ann, "ReEncrypt", object{
				"CiphertextBlob": x.blob, "SourceEncryptionContext": object{"app": "shop"}, "DestinationKeyId": other,
			})
		}, `no-identity\): \S+, kms:ReEncryptTo, on \S+:key/[0-9a-f]`},
		"the Region of a new replica": {func(x explainer) {
			x.deny(ann, "ReplicateKey", object{"KeyId": x.key, "ReplicaRegion": west})
		}, `^ReplicateKey .*kms:CreateKey, on \* in eu-west-1.*aws:RequestedRegion "us-east-1": it is "eu-west-1"`},
		"a ciphertext from another Region": {func(x explainer) {
			x.kms(kmsapi.AccessDeniedException, root, west, "Decrypt", x.decryption())
		}, `cause: The request needs a key that did not exist`},
		"a ciphertext from another Region, with the KeyId of a local key": {func(x explainer) {
			in := x.decryption()
			in["KeyId"] = x.kms("", root, west, "CreateKey", object{})("KeyMetadata.Arn")
			x.kms(kmsapi.AccessDeniedException, root, west, "Decrypt", in)
		}, `cause: The request needs a key that did not exist`},
		"the ciphertext's key, although KeyId names another": {func(x explainer) {
			x.putPolicy(allowRoot, denyAll("kms:Decrypt", `{"Null": {"kms:EncryptionContext:app": "false"}}`))
			in := x.decryption()
			in["KeyId"] = x.kms("", root, east, "CreateKey", object{})("KeyMetadata.Arn")
			x.deny(root, "Decrypt", in)
		}, `explicit-deny.*:key/mrk-.*statement 2`},
		"the ciphertext's key, although SourceKeyId names another": {func(x explainer) {
			x.putPolicy(allowRoot, denyAll("kms:ReEncryptFrom", `{"Null": {"kms:EncryptionContext:app": "true"}}`))
			other := x.kms("", root, east, "CreateKey", object{})("KeyMetadata.Arn")
			x.deny(root, "ReEncrypt", object{"CiphertextBlob": x.blob, "SourceKeyId": other, "DestinationKeyId": other})
		}, `explicit-deny.*:key/mrk-.*statement 2`},
		"the key policy of the new primary": {func(x explainer) {
			deny := denyAll("kms:UpdatePrimaryRegion", `{"Bool": {"aws:ViaAWSService": "true"}}`)
			x.kms("", root, east, "ReplicateKey", object{
				"KeyId": x.key, "ReplicaRegion": west, "Policy": `{"Statement": [` + allowRoot + "," + deny + `]}`,
			})
			time.Sleep(time.Second)
			x.deny(root, "UpdatePrimaryRegion", object{"KeyId": x.key, "PrimaryRegion": west})
		}, `explicit-deny.* in eu-west-1 .*it is "true"`},
		"the key spec of a new replica": {func(x explainer) {
			in := object{"MultiRegion": true, "KeySpec": "HMAC_256", "KeyUsage": "GENERATE_VERIFY_MAC"}
			key := x.kms("", root, east, "CreateKey", in)("KeyMetadata.Arn")
			x.deny(ann, "ReplicateKey", object{"KeyId": key, "ReplicaRegion": west})
		}, `explicit-deny.*kms:KeySpec "HMAC_256": it is "HMAC_256"`},
		"the lockout check of CreateKey": {func(x explainer) {
			x.lockOut("CreateKey", object{})
		}, `^CreateKey .*note: +this is the lockout[^;]*kms:PutKeyPolicy is not among "kms:Get`},
		"the lockout check of PutKeyPolicy": {func(x explainer) {
			x.lockOut("PutKeyPolicy", object{"KeyId": x.key})
		}, `^PutKeyPolicy .*note: +this is the lockout[^;]*kms:PutKeyPolicy is not among "kms:Get`},
		"the lockout check of a new replica": {func(x explainer) {
			x.lockOut("ReplicateKey", object{"KeyId": x.key, "ReplicaRegion": west})
		}, `^ReplicateKey .* in eu-west-1 .*note: +this is the lockout[^;]*kms:PutKeyPolicy is not among "kms:Get`},
		"a trust policy": {explainer.denyRole, `^AssumeRole .*trust policy.*sts:ExternalId "right": it is "wrong"`},
		"a web identity": {func(x explainer) {
			const claims = `{"iss": "https://accounts.google.com", "sub": "bob", "aud": "app", "exp": 4e9}`
			token := "e30." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".x"
			_, _ = x.sts().AssumeRoleWithWebIdentity(x.t.Context(), &sts.AssumeRoleWithWebIdentityInput{
				RoleArn: new(partnerARN), RoleSessionName: new("bob"), WebIdentityToken: &token,
			})
		}, `accounts.google.com:sub "ann": it is "bob"`},
		"a federated user": {func(x explainer) {
			_, _ = x.sts().GetFederationToken(x.t.Context(), &sts.GetFederationTokenInput{Name: new("bob")})
		}, `no-identity\): \S+, sts:GetFederationToken, on \S+federated-user/bob`},
		"a grant that the caller may not retire": {func(x explainer) {
			x.putPolicy(allowRoot, denyAll("kms:RetireGrant", `{"Null": {"aws:userid": "false"}}`))
			in := object{"KeyId": x.key, "GranteePrincipal": annARN, "Operations": []string{"Decrypt"}}
			token := x.kms("", root, east, "CreateGrant", in)("GrantToken")
			in["RetiringPrincipal"] = annARN
			x.kms("", root, east, "CreateGrant", in)
			x.deny(ann, "RetireGrant", object{"GrantToken": token})
		}, `no-identity\): \S+, kms:RetireGrant.*via: +grant`},
		"a missing set operator": {func(x explainer) {
			deny := denyAll("kms:Encrypt", `{"StringEquals": {"kms:EncryptionContextKeys": "app"}}`)
			x.putPolicy(allowRoot, strings.Replace(deny, "Deny", "Allow", 1))
			x.deny(ann, "Encrypt", x.encryption())
		}, `note: .*statement 2.*can never match.*ForAnyValue`},
		"a session tag": {func(x explainer) {
			x.putPolicy(allowRoot, denyAll("kms:Encrypt", `{"StringNotEquals": {"aws:PrincipalTag/team": "bank"}}`))
			x.deny(x.session(sts.AssumeRoleInput{Tags: []types.Tag{{Key: new("team"), Value: new("shop")}}}), "Encrypt", x.encryption())
		}, `explicit-deny.*aws:PrincipalTag/team "bank": it is "shop"`},
		"a session policy, which is not recorded": {func(x explainer) {
			text := `{"Statement": {"Effect": "Allow", "Action": "kms:ListKeys", "Resource": "*"}}`
			x.deny(x.session(sts.AssumeRoleInput{Policy: &text}), "Encrypt", x.encryption())
		}, `no session policy allows.*note: +this result differs.*note: the caller had a session policy`},
	} {
		t.Run(name, func(t *testing.T) {
			withExplainer(t, func(x explainer) {
				c.deny(x)
				x.putPolicy(`{"Effect": "Allow", "Principal": "*", "Action": "kms:*", "Resource": "*"}`)
				x.wantExplained("", c.want)
			})
		})
	}
}

func TestExplainSelectsTheRequest(t *testing.T) {
	withExplainer(t, func(x explainer) {
		x.want("GET /explain", "", http.StatusBadRequest, "found no request that failed")
		first := x.deny(ann, "Encrypt", x.encryption())
		x.deny(ann, "DisableKey", object{"KeyId": x.key})
		x.wantExplained("", "^DisableKey")
		x.wantExplained("3", "^Encrypt AccessDeniedException")
		x.wantExplained(first, "^Encrypt AccessDeniedException")
		x.want("GET /explain?request=5", "", http.StatusBadRequest, "found no request 5")
		x.want("GET /explain?region="+west, "", http.StatusBadRequest, "found no request that failed")

		for request, want := range map[string]string{first: "kms:Encrypt", "": "kms:DisableKey"} {
			var e controlapi.ExplainedRequest
			withoutGateway := controlapi.Direct(x.c.Cluster.Cluster)
			kmstest.OK(x.t, withoutGateway.Do(x.t.Context(), http.MethodGet, "/explain?request="+request, nil, &e))
			if e.Action != want || e.Reason != "no-identity" || e.Request.Error != "AccessDenied" {
				x.t.Errorf("from the audit log alone, got %+v for %s", e, want)
			}
		}

		x.denyRole()
		x.wantExplained("", "^AssumeRole")
		x.want("GET /explain?region="+west, "", http.StatusBadRequest, "found no request that failed")
		x.lockOut("CreateKey", object{})
		x.kms(kmsapi.MalformedPolicyDocumentException, root, east, "PutKeyPolicy", object{"KeyId": x.key, "Policy": "{"})
		x.wantExplained("", "^PutKeyPolicy.*problem: The policy is not valid JSON")

		x.want("POST /reset", "{}", http.StatusNoContent, "")
		x.want("GET /explain", "", http.StatusBadRequest, "found no request that failed")
	})
}

func TestExplainOtherOutcomes(t *testing.T) {
	withExplainer(t, func(x explainer) {
		x.wantExplained("1", `allowed \(root\).*kms:CreateKey, on \* `)
		x.putPolicy(allowRoot, denyAll("kms:TagResource", `{"Null": {"aws:TagKeys": "false"}}`))
		x.wantExplained("2", `allowed \(root\).*kms:Encrypt`)
		x.wantExplained("3", `allowed \(root\).*Enable IAM User Permissions`) // the policy that it replaced

		x.kms("", root, east, "DisableKey", object{"KeyId": x.key})
		x.wantExplained(x.kms(kmsapi.DisabledException, root, east, "Encrypt", x.encryption())("id"), `is disabled.\n$`)
		x.wantExplained(x.kms(kmsapi.UnrecognizedClientException, aws.Credentials{AccessKeyID: "x", SecretAccessKey: "y"},
			east, "ListKeys", object{})("id"), "security token .* is invalid")

		x.want("POST /rules", `{"effect": "error", "error": "AccessDeniedException", "count": 1}`, 201, "")
		x.deny(root, "Encrypt", x.encryption())
		x.wantExplained("", `^Encrypt AccessDeniedException r1 User: [^\n]*\n$`)
		x.want("POST /rules", `{"effect": "outage", "count": 1}`, 201, "")
		id := x.kms(kmsapi.KMSInternalException, root, east, "ListKeys", object{})("id")
		x.wantExplained(id, `^ListKeys KMSInternalException r2 \w`)
	})
}

func TestExplainAdmitsAnotherResult(t *testing.T) {
	withExplainer(t, func(x explainer) {
		x.deny(ann, "Encrypt", x.encryption())
		changed := strings.Replace(identities, "kms:ReplicateKey", "kms:Encrypt", 1)
		kmstest.OK(x.t, os.WriteFile(filepath.Join(string(x.c.Dir), "identity.yaml"), []byte(changed), 0o600))
		time.Sleep(5 * time.Second)
		x.wantExplained("", `allowed \(identity\).*note: +this result differs from the response`)
	})
}

func TestExplainSoftDenial(t *testing.T) {
	withExplainer(t, func(x explainer) {
		x.wantExplained(x.kms("", ann, east, "Encrypt", x.encryption())("id"), `denied .*note: .*authorization is soft`)
	}, "--authorization", "soft")
}

// TestExplainReproducesRandomRequests sends requests of two accounts that keep changing policies, grants and
// aliases. Afterwards, the explanation of each must agree with its response.
func TestExplainReproducesRandomRequests(t *testing.T) {
	sizetest.Slow(t)
	withExplainer(t, func(x explainer) {
		var ids, operations []string
		g := requestgen.Generator{Accounts: [2]string{"111122223333", "444455556666"}, Unusual: true}
		g.Send = func(_ context.Context, r requestgen.Request) requestgen.Response {
			out := x.send(endpoint.DevelopmentKey(r.Account), r.Region, r.Operation, r.Input)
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
				key = cmp.Or(g.Create(x.t.Context(), spec, s, west), key)
			}
			g.Do(x.t.Context(), key, s)
			time.Sleep(10 * time.Millisecond)
		}
		denials := 0
		for _, id := range ids {
			text := x.want("GET /explain?request="+id, "", http.StatusOK, "")
			if strings.Contains(text, "differs from the response") || strings.Contains(text, "cannot be evaluated") || strings.Contains(text, "names no policy") {
				x.t.Error(text)
			}
			denials += strings.Count(text, `"allowed":false`)
		}
		if denials == 0 {
			x.t.Error("no denial was evaluated")
		}
	})
}
