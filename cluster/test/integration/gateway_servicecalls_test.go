package integration_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/meridian-kms/meridian/cluster/gateway"
	"github.com/meridian-kms/meridian/cluster/gateway/stack"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/test/bubbletest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

const (
	aliceKey      = "AKIAALICE00000000001"
	alicesAccount = `developmentKeys: true
accounts:
  - id: "111122223333"
    users:
      - {name: alice, policies: [AdministratorAccess], accessKeys: [{id: ` + aliceKey + `, secret: alices-secret-for-tests}]}
    roles:
      - name: app
        trustPolicy: {Version: "2012-10-17", Statement: [{Effect: Allow, Principal: {AWS: "111122223333"}, Action: "sts:AssumeRole"}]}
        policies: [AdministratorAccess]
`
	dbSecret = "arn:aws:secretsmanager:us-east-1:000000000000:secret:db-AbCdEf"
)

// forwarding is a gateway with a real node, which forwards other services to a backend with one object and
// one secret. A successful response holds "secret data", followed by the account that the backend was given.
type forwarding struct {
	*bubbletest.Cluster
	t     *testing.T
	rules rules.Set
	key   atomic.Value // the string with which the object and the secret are encrypted
}

// CheckDevelopmentKeys implements stack.Cluster.
func (*forwarding) CheckDevelopmentKeys() error { return nil }

// EditIdentity implements stack.Cluster. These tests send no IAM request.
func (*forwarding) EditIdentity(context.Context, func([]byte) ([]byte, error)) error { return nil }

func (f *forwarding) serveBackend(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Connection", "close") // an idle socket would stop virtual time
	if strings.HasPrefix(r.Header.Get("X-Amz-Target"), "TrentService.") {
		w.WriteHeader(http.StatusBadRequest) // the backend has no keys of its own
		return
	}
	if r.URL.Path == "/bucket/object" {
		w.Header().Set("X-Amz-Server-Side-Encryption", "aws:kms")
		w.Header().Set("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", f.key.Load().(string))
	}
	fmt.Fprintf(w, `{"ARN":%q,"KmsKeyId":%q,"VersionId":"v1","SecretString":"secret data %s"}`,
		dbSecret, f.key.Load(), r.Header.Get("X-Moto-Account-Id"))
}

func withForwarding(t *testing.T, test func(t *testing.T, f *forwarding)) {
	withUnsignedRegion(t, "", test)
}

// withUnsignedRegion is withForwarding with a Region that accepts unsigned requests.
func withUnsignedRegion(t *testing.T, region string, test func(t *testing.T, f *forwarding)) {
	f := new(forwarding)
	f.key.Store("")
	backend := httptest.NewServer(http.HandlerFunc(f.serveBackend))
	defer backend.Close()
	synctest.Test(t, func(t *testing.T) {
		proxy, err := stack.NewProxy(backend.URL, f, slog.New(slog.DiscardHandler))
		kmstest.OK(t, err)
		proxy.EnforceKeys = true
		f.t = t
		f.Cluster = bubbletest.New(t, bubbletest.Options{
			Options: operate.Options{Regions: []string{"us-east-1"}, Nodes: 1, Identity: &operate.Identity{Text: []byte(alicesAccount)}},
			Gateway: gateway.Config{Rules: &f.rules, OtherServices: proxy, UnsignedRegion: region},
		})
		test(t, f)
	})
}

var serviceOutcome = regexp.MustCompile(`(?:<Code>|"__type":"|secret data )([\w.]+)`)

// send sends "s3 PATH" or "SERVICE OPERATION JSON" with credentials "KEY" or "KEY TOKEN". It returns the status,
// and the error code or else the backend's account.
func (f *forwarding) send(credentials, request string) string {
	f.t.Helper()
	url, words := "http://"+f.File.Addr(f.File.Port), strings.SplitN(request, " ", 3)
	r, err := http.NewRequest(http.MethodGet, url+words[1], nil)
	if words[0] != "s3" {
		r, err = http.NewRequest(http.MethodPost, url, strings.NewReader(words[2]))
		r.Header.Set("X-Amz-Target", "Service."+words[1])
	}
	kmstest.OK(f.t, err)
	key, token, hasToken := strings.Cut(credentials, " ")
	if key != "" {
		r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential="+key+"/20000101/us-east-1/"+words[0]+
			"/aws4_request, SignedHeaders=host, Signature=0")
	}
	if hasToken {
		r.Header.Set("X-Amz-Security-Token", token)
	}
	resp, err := f.HTTP.Do(r)
	kmstest.OK(f.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	kmstest.OK(f.t, err)
	found := serviceOutcome.FindSubmatch(body)
	if found == nil {
		f.t.Fatalf("%s: the response has no recognizable outcome: %d %s", request, resp.StatusCode, body)
	}
	if resp.StatusCode != http.StatusOK && strings.Contains(string(body), "secret data") {
		f.t.Fatalf("%s: the error reveals the data: %d %s", request, resp.StatusCode, body)
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, found[1])
}

// session returns the credentials of a session of alice's role, which lasts 15 minutes.
func (f *forwarding) session() string {
	o := f.KMS("us-east-1").As(aliceKey, "alices-secret-for-tests").Options()
	tokens := sts.New(sts.Options{Region: o.Region, BaseEndpoint: o.BaseEndpoint, Credentials: o.Credentials, HTTPClient: f.HTTP})
	out, err := tokens.AssumeRole(f.t.Context(), &sts.AssumeRoleInput{
		RoleArn: new("arn:aws:iam::111122223333:role/app"), RoleSessionName: new("test"), DurationSeconds: new(int32(900)),
	})
	kmstest.OK(f.t, err)
	return *out.Credentials.AccessKeyId + " " + *out.Credentials.SessionToken
}

func TestForwardedRequestsGoToTheCallersAccount(t *testing.T) {
	sizetest.Slow(t)
	withForwarding(t, func(t *testing.T, f *forwarding) {
		expect := func(credentials, want string) {
			t.Helper()
			if got := f.send(credentials, "s3 /bucket/plain"); got != want {
				t.Errorf("%.30q: got %s, want %s", credentials, got, want)
			}
		}
		for _, unknownKey := range []string{"", "test", "foo", "testing", "testing testing", "AKIAIOSFODNN7EXAMPLE"} {
			expect(unknownKey, "200 000000000000")
		}
		expect("444455556666", "200 444455556666")
		expect("444455556666 testing", "200 444455556666")
		expect("AKIA1234567890ABCDEF", "403 InvalidAccessKeyId")
		if got, want := f.send("AKIA1234567890ABCDEF", "sqs ListQueues {}"), "403 UnrecognizedClientException"; got != want {
			t.Errorf("an unknown key of a JSON service: got %s, want %s", got, want)
		}

		// The gateway remembers the account of a key that has called KMS. That must not outlive the key.
		session := f.session()
		f.KMS("us-east-1").As(aliceKey, "alices-secret-for-tests").Keys()
		expect(session, "200 111122223333")
		expect(aliceKey, "200 111122223333")
		time.Sleep(16 * time.Minute)
		expect(session, "400 ExpiredToken")
		kmstest.OK(t, os.WriteFile(f.Dir.IdentityFile(), []byte("developmentKeys: true\naccounts: []\n"), 0o600))
		time.Sleep(10 * time.Second)
		expect(aliceKey, "403 InvalidAccessKeyId")

		kmstest.OK(t, f.Kill(t.Context(), "us-east-1/1"))
		expect("foo", "200 000000000000")
		expect("777788889999", "200 777788889999")
		expect("AKIANEWCALLER0000001", "503 ServiceUnavailable")
	})
}

// An unsigned request has no credentials to resolve, so it reaches the backend even while KMS is down.
func TestUnsignedRequestIsForwardedWithoutANode(t *testing.T) {
	withUnsignedRegion(t, "us-east-1", func(t *testing.T, f *forwarding) {
		kmstest.OK(t, f.Kill(t.Context(), "us-east-1/1"))
		if got, want := f.send("", "s3 /bucket/plain"), "200 000000000000"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestKMSErrorsBecomeServiceErrors(t *testing.T) {
	withForwarding(t, func(t *testing.T, f *forwarding) {
		ctx, root := t.Context(), f.KMS("us-east-1")
		expect := func(what, credentials, key, want string) {
			t.Helper()
			f.key.Store(key)
			var got []string
			for _, request := range []string{
				"s3 /bucket/object",
				`secretsmanager GetSecretValue {"SecretId":"db"}`,
				`secretsmanager PutSecretValue {"SecretId":"db","SecretString":"x"}`,
				`ssm PutParameter {"Name":"p","Type":"SecureString","KeyId":"` + key + `"}`,
				`logs CreateLogGroup {"logGroupName":"g","kmsKeyId":"` + key + `"}`,
			} {
				got = append(got, f.send(credentials, request))
			}
			if strings.Join(got, ", ") != want {
				t.Errorf("%s:\n got %s\nwant %s", what, strings.Join(got, ", "), want)
			}
		}
		create := func(actions string) string {
			policy := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":` + actions + `,"Resource":"*"}]}`
			out, err := root.CreateKey(ctx, &kms.CreateKeyInput{Policy: &policy})
			kmstest.OK(t, err)
			return *out.KeyMetadata.Arn
		}
		usable, disabled, deleted := create(`"kms:*"`), create(`"kms:*"`), create(`"kms:*"`)
		_, err := root.DisableKey(ctx, &kms.DisableKeyInput{KeyId: &disabled})
		kmstest.OK(t, err)
		_, err = root.ScheduleKeyDeletion(ctx, &kms.ScheduleKeyDeletionInput{KeyId: &deleted})
		kmstest.OK(t, err)
		const missing = "arn:aws:kms:us-east-1:000000000000:key/00000000-0000-4000-8000-000000000000"

		expect("denied", "test", create(`"kms:PutKeyPolicy"`), "403 AccessDenied"+strings.Repeat(", 400 AccessDeniedException", 4))
		expect("disabled", "test", disabled,
			"400 KMS.DisabledException, 400 DecryptionFailure, 400 InvalidParameterException, 400 InvalidKeyId, 400 AccessDeniedException")
		expect("missing", "test", missing,
			"400 KMS.NotFoundException, 400 DecryptionFailure, 400 InvalidParameterException, 400 InvalidKeyId, 400 AccessDeniedException")
		expect("pending deletion", "test", deleted,
			"400 KMS.KMSInvalidStateException, 400 DecryptionFailure, 400 PreconditionNotMetException, 400 InvalidKeyId, 400 AccessDeniedException")
		expect("made-up access key", "foo", usable, "403 InvalidAccessKeyId"+strings.Repeat(", 400 UnrecognizedClientException", 4))
		expect("usable", "test", usable, "200 000000000000"+strings.Repeat(", 200 000000000000", 4))
		_, err = f.rules.Add(rules.Rule{Effect: rules.Throttle})
		kmstest.OK(t, err)
		expect("throttled", "test", usable, "503 SlowDown"+strings.Repeat(", 400 ThrottlingException", 4))
		f.rules.Clear()
		kmstest.OK(t, f.Kill(ctx, "us-east-1/1"))
		expect("down", "test", usable,
			"503 ServiceUnavailable, 500 InternalServiceError, 500 InternalServiceError, 500 InternalServerError, 500 ServiceUnavailableException")
	})
}

func TestEmptyKmsKeyIdSelectsTheManagedKey(t *testing.T) {
	withForwarding(t, func(t *testing.T, f *forwarding) {
		former := f.KMS("us-east-1").Make(false)
		f.key.Store(former)
		_, err := f.KMS("us-east-1").DisableKey(t.Context(), &kms.DisableKeyInput{KeyId: &former})
		kmstest.OK(t, err)
		for _, step := range [][2]string{
			{`UpdateSecret {"SecretId":"db","SecretString":"x"}`, "400 InvalidParameterException"},
			{`UpdateSecret {"SecretId":"db","SecretString":"x","KmsKeyId":""}`, "200 000000000000"},
			{`GetSecretValue {"SecretId":"db"}`, "200 000000000000"},
		} {
			if got := f.send("test", "secretsmanager "+step[0]); got != step[1] {
				t.Errorf("%s: got %s, want %s", step[0], got, step[1])
			}
		}
	})
}
