package e2e

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go"
	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/cluster/gateway/stack"
	"github.com/meridian-kms/meridian/cluster/test/clustertest"
)

// startComposeStack runs the services of cluster/examples/compose.yaml as plain processes, and
// returns the AWS configuration of its app service.
func startComposeStack(t *testing.T, flags ...string) (*server, aws.Config) {
	skipIfShort(t)
	motoServer := os.Getenv("MERIDIAN_MOTO")
	if motoServer == "" {
		t.Skip("needs moto, which `make programs` installs with micromamba")
	}
	var compose struct {
		Services map[string]struct{ Environment map[string]string }
	}
	text, err := os.ReadFile("../../examples/compose.yaml")
	ok(t, err)
	ok(t, yaml.Unmarshal(text, &compose))

	motoAddress := address(clustertest.FreePort(t, 1, 1))
	host, port, err := net.SplitHostPort(motoAddress)
	ok(t, err)
	moto := exec.Command(motoServer, "-H", host, "-p", port)
	moto.Env = cleanEnv()
	for name, value := range compose.Services["moto"].Environment {
		moto.Env = append(moto.Env, name+"="+value)
	}
	ok(t, moto.Start())
	t.Cleanup(func() { _, _ = moto.Process.Kill(), moto.Wait() })

	upstream, app := compose.Services["meridian"].Environment[stack.EnvVar], compose.Services["app"].Environment
	if upstream != "http://moto:5000" || app["AWS_ENDPOINT_URL"] != "http://meridian:4566" {
		t.Fatalf("compose.yaml must point app at meridian and meridian at moto: %+v", compose)
	}
	s := serve(t, append(flags, "--drop-in", "--forward-to", "http://"+motoAddress)...) // waits for moto
	return s, aws.Config{
		BaseEndpoint: new("http://" + s.gatewayAddr()), Region: app["AWS_REGION"], RetryMaxAttempts: 1,
		Credentials: credentials.NewStaticCredentialsProvider(app["AWS_ACCESS_KEY_ID"], app["AWS_SECRET_ACCESS_KEY"], ""),
	}
}

// callIAM sends an IAM request with the given names and values, and returns the response body.
func callIAM(t *testing.T, c aws.Config, action string, parameters ...string) string {
	t.Helper()
	return callQuery(t, c, "iam", "2010-05-08", action, parameters...)
}

// callQuery is like callIAM for any service with the Query protocol.
func callQuery(t *testing.T, c aws.Config, service, version, action string, parameters ...string) string {
	t.Helper()
	form := url.Values{"Action": {action}, "Version": {version}}
	for i := 0; i < len(parameters); i += 2 {
		form.Set(parameters[i], parameters[i+1])
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, *c.BaseEndpoint, strings.NewReader(form.Encode()))
	ok(t, err)
	r.Host = "kms:4566" // a container name that moto would mistake for the service
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	key, err := c.Credentials.Retrieve(t.Context())
	ok(t, err)
	sum := sha256.Sum256([]byte(form.Encode()))
	ok(t, v4.NewSigner().SignHTTP(t.Context(), key, r, hex.EncodeToString(sum[:]), service, c.Region, time.Now()))
	resp, err := http.DefaultClient.Do(r)
	ok(t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: response = %s %s, %v; want 200", action, resp.Status, body, err)
	}
	return string(body)
}

// TestStack runs the Compose example against real moto.
func TestStack(t *testing.T) {
	s, config := startComposeStack(t, "--data", t.TempDir())
	key, err := kms.NewFromConfig(config).CreateKey(t.Context(), nil)
	ok(t, err)
	wantError := func(what string, err error, want string) {
		t.Helper()
		if apiErr, isAPI := errors.AsType[smithy.APIError](err); (err == nil) != (want == "") || err != nil && (!isAPI || apiErr.ErrorCode() != want) {
			t.Errorf("%s: got %v, want error %q", what, err, want)
		}
	}
	wantEncrypt := func(what string, who aws.CredentialsProvider, want string) {
		t.Helper()
		_, err := kms.NewFromConfig(config, func(o *kms.Options) { o.Credentials = who }).Encrypt(t.Context(), &kms.EncryptInput{KeyId: key.KeyMetadata.Arn, Plaintext: []byte("x")})
		wantError(what, err, want)
	}
	const (
		role    = "arn:aws:iam::000000000000:role/orders"
		encrypt = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:Encrypt","Resource":"*"}]}`
		trust   = `{"Version":"2012-10-17","Statement":[
			{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"000000000000"}},
			{"Effect":"Allow","Action":"sts:AssumeRoleWithWebIdentity","Principal":{"Federated":"arn:aws:iam::000000000000:oidc-provider/issuer.test"},
			 "Condition":{"StringEquals":{"issuer.test:sub":"orders"}}}]}`
	)

	// Each IAM change applies to the very next KMS request.
	tokens := sts.NewFromConfig(config)
	callIAM(t, config, "CreateRole", "RoleName", "orders", "AssumeRolePolicyDocument", trust)
	session := aws.NewCredentialsCache(stscreds.NewAssumeRoleProvider(tokens, role))
	wantEncrypt("role without permission", session, "AccessDeniedException")
	callIAM(t, config, "PutRolePolicy", "RoleName", "orders", "PolicyName", "p", "PolicyDocument", encrypt)
	wantEncrypt("role with permission", session, "")
	s.do(t, "explain", "--principal", role, "--action", "kms:Encrypt", "--key", *key.KeyMetadata.Arn)
	for subject, want := range map[string]string{"orders": "", "billing": "AccessDenied"} {
		claims := fmt.Appendf(nil, `{"iss":"https://issuer.test","sub":%q,"aud":"sts.amazonaws.com","exp":%d}`, subject, time.Now().Add(time.Hour).Unix())
		_, err := tokens.AssumeRoleWithWebIdentity(t.Context(), &sts.AssumeRoleWithWebIdentityInput{
			RoleArn: new(role), RoleSessionName: new("pod"), WebIdentityToken: new("e30." + base64.RawURLEncoding.EncodeToString(claims) + ".c2ln"),
		})
		wantError("web identity "+subject, err, want)
	}

	// Revoked credentials must not fall back to the root user, as unknown ones do with --drop-in.
	callIAM(t, config, "DeleteRolePolicy", "RoleName", "orders", "PolicyName", "p")
	callIAM(t, config, "DeleteRole", "RoleName", "orders")
	wantEncrypt("deleted role", session, "UnrecognizedClientException")
	callIAM(t, config, "CreateUser", "UserName", "bob")
	created := callIAM(t, config, "CreateAccessKey", "UserName", "bob")
	element := func(name string) string {
		return regexp.MustCompile("<" + name + ">(.*?)<").FindStringSubmatch(created)[1]
	}
	bob := credentials.NewStaticCredentialsProvider(element("AccessKeyId"), element("SecretAccessKey"), "")
	wantEncrypt("user without permission", bob, "AccessDeniedException")
	callIAM(t, config, "CreateGroup", "GroupName", "dev")
	callIAM(t, config, "PutGroupPolicy", "GroupName", "dev", "PolicyName", "p", "PolicyDocument", encrypt)
	callIAM(t, config, "AddUserToGroup", "GroupName", "dev", "UserName", "bob")
	wantEncrypt("user in a group", bob, "")
	callIAM(t, config, "DeleteAccessKey", "UserName", "bob", "AccessKeyId", element("AccessKeyId"))
	wantEncrypt("deleted access key", bob, "UnrecognizedClientException")

	// Other services pass through, including their errors.
	objects := s3.NewFromConfig(config, func(o *s3.Options) { o.UsePathStyle = true })
	bucket, name := new("metrics"), new("a//b c")
	_, err = objects.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: bucket})
	ok(t, err)
	_, err = objects.GetObject(t.Context(), &s3.GetObjectInput{Bucket: bucket, Key: name})
	wantError("missing object", err, "NoSuchKey")
	content := strings.Repeat("x", 3<<20)
	_, err = objects.PutObject(t.Context(), &s3.PutObjectInput{Bucket: bucket, Key: name, Body: strings.NewReader(content)})
	ok(t, err)
	object, err := objects.GetObject(t.Context(), &s3.GetObjectInput{Bucket: bucket, Key: name})
	ok(t, err)
	defer object.Body.Close()
	if got, err := io.ReadAll(object.Body); err != nil || string(got) != content {
		t.Errorf("read %d bytes of %d: %v", len(got), len(content), err)
	}
}

// moto cannot list the details of roles while a stack's role has an inline policy.
func TestStackWithInlineRolePolicy(t *testing.T) {
	_, config := startComposeStack(t)
	const (
		trust  = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"sts:AssumeRole","Principal":{"AWS":"000000000000"}}]}`
		create = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"kms:CreateKey","Resource":"*"}]}`
	)
	callQuery(t, config, "cloudformation", "2010-05-15", "CreateStack", "StackName", "app", "TemplateBody",
		`{"Resources":{"Role":{"Type":"AWS::IAM::Role","Properties":{"AssumeRolePolicyDocument":`+trust+
			`,"Policies":[{"PolicyName":"p","PolicyDocument":`+create+`}]}}}}`)

	callIAM(t, config, "CreateRole", "RoleName", "later", "AssumeRolePolicyDocument", trust, "MaxSessionDuration", "7200",
		"Tags.member.1.Key", "team", "Tags.member.1.Value", "shop")
	callIAM(t, config, "PutRolePolicy", "RoleName", "later", "PolicyName", "p", "PolicyDocument",
		strings.Replace(create, `"*"`, `"*","Condition":{"StringEquals":{"aws:PrincipalTag/team":"shop"}}`, 1))
	session := stscreds.NewAssumeRoleProvider(sts.NewFromConfig(config), "arn:aws:iam::000000000000:role/later",
		func(o *stscreds.AssumeRoleOptions) { o.Duration = 2 * time.Hour })
	_, err := kms.NewFromConfig(config, func(o *kms.Options) { o.Credentials = session }).CreateKey(t.Context(), nil)
	ok(t, err)

	callIAM(t, config, "CreateUser", "UserName", "bob")
	created := callIAM(t, config, "CreateAccessKey", "UserName", "bob")
	id := regexp.MustCompile("<AccessKeyId>(.*?)<").FindStringSubmatch(created)[1]
	secret := regexp.MustCompile("<SecretAccessKey>(.*?)<").FindStringSubmatch(created)[1]
	bob := sts.NewFromConfig(config, func(o *sts.Options) { o.Credentials = credentials.NewStaticCredentialsProvider(id, secret, "") })
	_, err = bob.GetCallerIdentity(t.Context(), nil)
	ok(t, err)
	callIAM(t, config, "DeleteAccessKey", "UserName", "bob", "AccessKeyId", id)
	if _, err := bob.GetCallerIdentity(t.Context(), nil); err == nil {
		t.Error("the deleted access key still works")
	}
}

// TestStackEnforcesKeys runs boto3 against real moto, with the Python that moto is installed in.
func TestStackEnforcesKeys(t *testing.T) {
	_, config := startComposeStack(t, "--enforce-keys")
	run := func(script string) string {
		t.Helper()
		script, err := filepath.Abs(script)
		ok(t, err)
		python := exec.CommandContext(t.Context(), filepath.Join(filepath.Dir(os.Getenv("MERIDIAN_MOTO")), "python"), script)
		python.Dir = t.TempDir() // its commands must not find a cluster that runs in the clone
		python.Env = append(
			cleanEnv(),
			"AWS_ENDPOINT_URL="+*config.BaseEndpoint,
			"AWS_ACCESS_KEY_ID="+stack.AdminAccessKey,
			"AWS_SECRET_ACCESS_KEY="+stack.AdminSecret,
			"PATH="+filepath.Dir(program)+string(filepath.ListSeparator)+os.Getenv("PATH"),
		)
		out, err := python.CombinedOutput()
		if err != nil {
			t.Errorf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}
	t.Log(run("testdata/test_services.py"))
	const want = "hunter2 from us-east-1\nus-east-1 failed: InternalServiceError\nhunter2 from eu-west-1\n"
	if got := run("../../examples/replicated_secret.py"); got != want {
		t.Errorf("the recipe printed %q, want %q", got, want)
	}
}
