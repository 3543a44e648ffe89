package node_test

import (
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/region/node/nodetest"
)

const auditor = "arn:aws:iam::111122223333:role/auditor"

var staffAlice = static("AKIAALICE00000000001", "alice-secret-for-tests", "")

// identityCluster is a two-Region cluster that uses the example identity file of package identity.
type identityCluster struct {
	*nodetest.Cluster
	example string
}

func newIdentityCluster(t *testing.T) identityCluster {
	t.Helper()
	c := identityCluster{nodetest.New(t, 1, "us-east-1", "eu-west-1"), string(must(os.ReadFile("../../keyengine/identity/testdata/identity.yaml"))(t))}
	c.Ready()
	c.write(c.example)
	return c
}

// write replaces the identity file and waits until every node has reloaded it.
func (c identityCluster) write(text string) {
	c.T.Helper()
	temp := c.Dir.IdentityFile() + ".new"
	ok(c.T, errors.Join(os.WriteFile(temp, []byte(text), 0o600), os.Rename(temp, c.Dir.IdentityFile())))
	time.Sleep(10 * time.Second)
}

// wantARN checks that GetCallerIdentity on the named node returns arn for caller.
func (c identityCluster) wantARN(name string, caller aws.CredentialsProvider, arn string) {
	c.T.Helper()
	out, err := sts.NewFromConfig(c.Config(name, caller)).GetCallerIdentity(c.T.Context(), nil)
	if err != nil || *out.Arn != arn {
		c.T.Errorf("%s: want identity %s, got %+v, %v", name, arn, out, err)
	}
}

// wantCodes checks the error codes that KMS and STS return to caller. An empty code means success.
func (c identityCluster) wantCodes(what, name string, caller aws.CredentialsProvider, kmsCode, stsCode string) {
	c.T.Helper()
	_, err := clientAs(c.Cluster, caller, name).ListKeys(c.T.Context(), nil)
	wantCode(c.T, what, err, kmsCode)
	_, err = sts.NewFromConfig(c.Config(name, caller)).GetCallerIdentity(c.T.Context(), nil)
	wantCode(c.T, what, err, stsCode)
}

func TestAccessKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newIdentityCluster(t)
		for _, tt := range []struct{ name, id, secret, token, kms, sts string }{
			{"a user", "AKIAALICE00000000001", "alice-secret-for-tests", "", "", ""},
			{"a wrong secret", "AKIAALICE00000000001", "alice-secret", "", "InvalidSignatureException", "SignatureDoesNotMatch"},
			{"an inactive access key", "AKIAALICE00000000002", "alice-secret-for-tests", "", "UnrecognizedClientException", "InvalidClientTokenId"},
			{"an unknown access key", "AKIANOBODY0000000001", "alice-secret-for-tests", "", "UnrecognizedClientException", "InvalidClientTokenId"},
			{"an invalid token", "AKIAALICE00000000001", "alice-secret-for-tests", "dG9rZW4=", "UnrecognizedClientException", "InvalidClientTokenId"},
			{"the access key of development, which the file turns off", "test", "test", "", "UnrecognizedClientException", "InvalidClientTokenId"},
		} {
			c.wantCodes(tt.name, eastNode, static(tt.id, tt.secret, tt.token), tt.kms, tt.sts)
		}
		signed := must(sts.NewPresignClient(sts.NewFromConfig(c.Config(eastNode, staffAlice))).PresignGetCallerIdentity(t.Context(), nil))(t)
		for url, want := range map[string]string{ // presigned URL to expected response text
			signed.URL: "<Arn>arn:aws:iam::111122223333:user/staff/alice</Arn>",
			strings.Replace(signed.URL, "GetCallerIdentity", "GetSessionToken", 1): "<Code>SignatureDoesNotMatch</Code>",
		} {
			if _, got := send(c.Cluster, must(http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil))(t)); !strings.Contains(got, want) {
				t.Errorf("a presigned URL: %s, want %s", got, want)
			}
		}
	})
}

// TestSessions checks that temporary credentials work in every Region, unless they are altered or
// expired.
func TestSessions(t *testing.T) {
	sizetest.Slow(t)
	synctest.Test(t, func(t *testing.T) {
		c := newIdentityCluster(t)
		role := stscreds.NewAssumeRoleProvider(sts.NewFromConfig(c.Config(eastNode, staffAlice)), auditor, func(o *stscreds.AssumeRoleOptions) { o.RoleSessionName = "night-shift" })
		got := must(role.Retrieve(t.Context()))(t)
		session := static(got.AccessKeyID, got.SecretAccessKey, got.SessionToken)
		for _, name := range []string{eastNode, westNode} {
			c.wantARN(name, session, "arn:aws:sts::111122223333:assumed-role/auditor/night-shift")
			c.wantCodes("a session", name, session, "", "")
		}
		changed := "A"
		if got.SessionToken[0] == 'A' { // true for one token in 64
			changed = "B"
		}
		for name, p := range map[string]aws.CredentialsProvider{
			"without the token":            static(got.AccessKeyID, got.SecretAccessKey, ""),
			"with a changed token":         static(got.AccessKeyID, got.SecretAccessKey, changed+got.SessionToken[1:]),
			"with another access key":      static("ASIAOTHER00000000001", got.SecretAccessKey, got.SessionToken),
			"with a lasting access key":    static("AKIAALICE00000000001", "alice-secret-for-tests", got.SessionToken),
			"with a token of great length": static(got.AccessKeyID, got.SecretAccessKey, strings.Repeat("QUFB", 8000)),
		} {
			c.wantCodes(name, westNode, p, "UnrecognizedClientException", "InvalidClientTokenId")
		}
		c.wantCodes("with another secret", westNode, static(got.AccessKeyID, "secret", got.SessionToken), "InvalidSignatureException", "SignatureDoesNotMatch")

		own := must(sts.NewFromConfig(c.Config(eastNode, staffAlice)).GetSessionToken(t.Context(), &sts.GetSessionTokenInput{DurationSeconds: new(int32(900))}))(t).Credentials
		mine := static(*own.AccessKeyId, *own.SecretAccessKey, *own.SessionToken)
		c.wantARN(westNode, mine, "arn:aws:iam::111122223333:user/staff/alice")
		_, err := sts.NewFromConfig(c.Config(eastNode, mine)).GetSessionToken(t.Context(), nil)
		wantCode(t, "a session asks for another", err, "AccessDenied")

		time.Sleep(15 * time.Minute)
		for _, expired := range []aws.CredentialsProvider{session, mine} {
			c.wantCodes("a quarter of an hour later", eastNode, expired, "ExpiredTokenException", "ExpiredToken")
		}
	})
}

// TestRecreatedRoleLosesAccess checks that key policies, on the primary and the replica, do not
// apply to a role that has the same name but a new unique ID.
func TestRecreatedRoleLosesAccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newIdentityCluster(t)
		policy := new(`{"Version":"2012-10-17","Statement":[
			{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::111122223333:user/staff/alice"},"Action":"kms:*","Resource":"*"},
			{"Effect":"Allow","Principal":{"AWS":"` + auditor + `"},"Action":"kms:DescribeKey","Resource":"*"}]}`)
		alice := clientAs(c.Cluster, staffAlice, eastNode)
		key := must(alice.CreateKey(t.Context(), &kms.CreateKeyInput{MultiRegion: new(true), Policy: policy}))(t).KeyMetadata.KeyId
		must(alice.ReplicateKey(t.Context(), &kms.ReplicateKeyInput{KeyId: key, ReplicaRegion: new("eu-west-1"), Policy: policy}))(t)
		time.Sleep(10 * time.Second)
		check := func(what, shown, code string) {
			session := stscreds.NewAssumeRoleProvider(sts.NewFromConfig(c.Config(eastNode, staffAlice)), auditor)
			for _, name := range []string{eastNode, westNode} {
				_, err := clientAs(c.Cluster, session, name).DescribeKey(t.Context(), &kms.DescribeKeyInput{KeyId: key})
				wantCode(t, what, err, code)
				if text := must(clientAs(c.Cluster, staffAlice, name).GetKeyPolicy(t.Context(), &kms.GetKeyPolicyInput{KeyId: key}))(t).Policy; !strings.Contains(*text, `"AWS" : "`+shown) {
					t.Errorf("%s, %s shows the policy %s", what, name, *text)
				}
			}
		}
		check("the role that the policies name", auditor, "")
		c.write(strings.Replace(c.example, "- name: auditor", "- name: auditor\n        id: AROANEWAUDITOR0000001", 1))
		check("a new role of that name", "AROA", "AccessDeniedException")
	})
}

func TestAssumeRoleErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newIdentityCluster(t)
		const partner = "arn:aws:iam::444455556666:role/team/partner"
		for _, tt := range []struct {
			what   string
			caller aws.CredentialsProvider
			in     sts.AssumeRoleInput
			code   string
		}{
			{"by another", static("AKIABOB0000000000001", "bobs-secret-for-tests", ""), sts.AssumeRoleInput{RoleArn: new(auditor)}, "AccessDenied"},
			{"with an invalid policy", staffAlice, sts.AssumeRoleInput{RoleArn: new(auditor), Policy: new("{}")}, "MalformedPolicyDocument"},
			{"for too long", staffAlice, sts.AssumeRoleInput{RoleArn: new(auditor), DurationSeconds: new(int32(7201))}, "ValidationError"},
			{"without the external id", staffAlice, sts.AssumeRoleInput{RoleArn: new(partner)}, "AccessDenied"},
			{"with the external id", staffAlice, sts.AssumeRoleInput{RoleArn: new(partner), ExternalId: new("handshake")}, ""},
		} {
			tt.in.RoleSessionName = new("s1")
			_, err := sts.NewFromConfig(c.Config(eastNode, tt.caller)).AssumeRole(t.Context(), &tt.in)
			wantCode(t, tt.what, err, tt.code)
		}
	})
}

// TestInvalidIdentityFileIsIgnored checks that a node keeps the last valid identity file, even
// across a restart.
func TestInvalidIdentityFileIsIgnored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newIdentityCluster(t)
		before := c.Nodes[eastNode].Status().Identity.Digest
		c.write("acounts: []\n")
		for _, when := range []string{"while it runs", "when it starts"} {
			if s := c.Nodes[eastNode].Status().Identity; !strings.Contains(s.Error, "did you mean accounts?") || s.Digest != before {
				t.Errorf("identity status with an invalid file %s: %+v", when, s)
			}
			c.wantCodes("a user "+when, eastNode, staffAlice, "", "")
			c.Kill(eastNode)
			c.Start(eastNode)
			c.Ready()
		}
		c.write(strings.Replace(c.example, "AKIAALICE00000000001", "AKIAALICE00000000003", 1))
		if s := c.Nodes[eastNode].Status().Identity; s.Error != "" || s.Digest == before {
			t.Errorf("identity status with a valid file: %+v", s)
		}
		c.wantCodes("a user whose access key is gone", eastNode, staffAlice, "UnrecognizedClientException", "InvalidClientTokenId")
	})
}
