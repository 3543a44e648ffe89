package objectstore

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"github.com/meridian-kms/meridian/region/storage/internal/awsconfig"
)

const (
	closedGateway = "http://127.0.0.1:1"
	ownKey        = "aws_access_key_id = MINE\naws_secret_access_key = x\n"
	roleARN       = "arn:aws:iam::111122223333:role/backups"

	// Profiles whose credentials cannot be loaded. The SDK rejects the first at once, and the second at its first use.
	needsMFA  = "[default]\nmfa_serial = m\nsource_profile = base\nrole_arn = " + roleARN + "\n[profile base]\n" + ownKey
	loggedOut = "[default]\ncredential_process = false\n"
)

func tempFile(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// openAfterEnv opens a bucket with the variables of `meridian env`, a configuration file and further variables.
func openAfterEnv(t *testing.T, profiles string, variables ...string) *bucket {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "") // restores the value when the test ends
			os.Unsetenv(name)
		}
	}
	exported := []string{
		"AWS_ENDPOINT_URL_KMS=" + closedGateway, "AWS_ENDPOINT_URL_STS=" + closedGateway,
		"AWS_REGION=us-east-1", "AWS_DEFAULT_REGION=us-east-1", "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test",
		"AWS_CONFIG_FILE=" + tempFile(t, "config", profiles), "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
		"AWS_EC2_METADATA_DISABLED=true",
	}
	for _, variable := range append(exported, variables...) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	b, err := openBucket(t.Context(), "bucket", "")
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// issueCredentials serves as STS and as a container's credential endpoint. The access key names the action.
func issueCredentials(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		fmt.Fprint(w, `{"AccessKeyId": "container", "SecretAccessKey": "x"}`)
		return
	}
	fmt.Fprintf(w, `<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>%[1]s</AccessKeyId>
		<SecretAccessKey>x</SecretAccessKey><SessionToken>x</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>
		</Credentials></%[1]sResult></%[1]sResponse>`, r.FormValue("Action"))
}

func TestCredentialsAfterEnv(t *testing.T) {
	issuer := httptest.NewServer(http.HandlerFunc(issueCredentials))
	defer issuer.Close()
	const static = "[default]\nregion = eu-west-1\n" + ownKey
	role := static + "[profile role]\nsource_profile = default\nrole_arn = " + roleARN +
		"\nservices = own\n[services own]\nsts =\n  endpoint_url = " + issuer.URL + "\n"
	webIdentity := []string{
		"AWS_WEB_IDENTITY_TOKEN_FILE=" + tempFile(t, "token", "x"),
		"AWS_ROLE_ARN=" + roleARN,
		"AWS_ENDPOINT_URL=" + issuer.URL,
	}

	for _, tc := range []struct {
		name, profiles string
		variables      []string
		want           string
	}{
		{"default profile", static, nil, "MINE in eu-west-1"},
		{"account as key", static, []string{"AWS_ACCESS_KEY_ID=111122223333"}, "MINE in eu-west-1"},
		{"own Region", static, []string{"AWS_REGION=us-west-2"}, "MINE in us-west-2"},
		{"own key", static, []string{"AWS_ACCESS_KEY_ID=OTHER"}, "OTHER in us-east-1"},
		{"own key named test", static, []string{"AWS_SECRET_ACCESS_KEY=own"}, "test in us-east-1"},
		{"role", role, []string{"AWS_PROFILE=role"}, "AssumeRole in us-east-1"},
		{"web identity", "", webIdentity, "AssumeRoleWithWebIdentity in us-east-1"},
		{"key unset", "", append(webIdentity, "AWS_ACCESS_KEY_ID="), "AssumeRoleWithWebIdentity in us-east-1"},
		{"container", "", []string{"AWS_CONTAINER_CREDENTIALS_FULL_URI=" + issuer.URL}, "container in us-east-1"},
		{"own storage", static, []string{"AWS_ENDPOINT_URL_S3=" + issuer.URL}, "MINE in eu-west-1"},
		{"emulator", "", []string{"AWS_ENDPOINT_URL_S3=" + issuer.URL}, "test in us-east-1"},
		{"gateway", static, []string{"AWS_ENDPOINT_URL=" + closedGateway}, "test in eu-west-1"},
		{"gateway by name", static, []string{"AWS_ENDPOINT_URL=https://localhost:1/"}, "test in eu-west-1"},
		{"gateway without MFA", needsMFA, []string{"AWS_ENDPOINT_URL=" + closedGateway}, "test in us-east-1"},
		{"emulator without MFA", needsMFA, []string{"AWS_ENDPOINT_URL_S3=" + issuer.URL}, "test in us-east-1"},
		{"emulator without login", loggedOut, []string{"AWS_ENDPOINT_URL_S3=" + issuer.URL}, "test in us-east-1"},
		{"without env", static, []string{"AWS_ENDPOINT_URL_KMS="}, "test in us-east-1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			options := openAfterEnv(t, tc.profiles, tc.variables...).Options()
			key, err := options.Credentials.Retrieve(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got := key.AccessKeyID + " in " + options.Region; got != tc.want {
				t.Errorf("the client signs with %s, want %s", got, tc.want)
			}
		})
	}
}

func TestAWSNeverGetsExportedKey(t *testing.T) {
	key, err := openAfterEnv(t, loggedOut).Options().Credentials.Retrieve(t.Context())
	if err == nil {
		t.Errorf("the client signs with %s, want the profile's error", key.AccessKeyID)
	}
}

func TestRejectedFallbackNamesProfileError(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusForbidden)
	}))
	defer server.Close()

	_, err := openAfterEnv(t, needsMFA, "AWS_ENDPOINT_URL_S3="+server.URL).head(t.Context(), "file")
	for _, want := range []string{"cannot load your AWS credentials", "MFA", `access key "test"`} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the error %q lacks %q", err, want)
		}
	}
}

// TestEndpointsAfterEnv sends no request. An empty endpoint is AWS's.
func TestEndpointsAfterEnv(t *testing.T) {
	const own = "http://127.0.0.1:2"
	const configured = "[default]\nendpoint_url = " + own + "\n"
	const ignored = configured + "ignore_configured_endpoint_urls = true\n"
	for _, tc := range []struct {
		name, profiles, variables string
		s3, sts                   string
	}{
		{name: "none"},
		{name: "S3 variable", profiles: ignored, variables: "AWS_ENDPOINT_URL_S3=" + own, s3: own},
		{name: "STS variable", variables: "AWS_ENDPOINT_URL_STS=" + own, sts: own},
		{name: "profile", profiles: configured, s3: own, sts: own},
		{name: "ignored", profiles: ignored},
	} {
		t.Run(tc.name, func(t *testing.T) {
			variables := strings.Fields(tc.variables + " AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=false")
			b := openAfterEnv(t, tc.profiles, variables...)
			if got := aws.ToString(b.Options().BaseEndpoint); got != tc.s3 {
				t.Errorf("the endpoint of S3 is %q, want %q", got, tc.s3)
			}
			c, err := awsconfig.ForS3(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if got := aws.ToString(sts.NewFromConfig(c).Options().BaseEndpoint); got != tc.sts {
				t.Errorf("the endpoint of STS is %q, want %q", got, tc.sts)
			}
		})
	}
}

func TestProfileKeepsFIPSAndDualStackAfterEnv(t *testing.T) {
	got := openAfterEnv(t, "[default]\nuse_fips_endpoint = true\nuse_dualstack_endpoint = true\n",
		"AWS_USE_FIPS_ENDPOINT=false", "AWS_USE_DUALSTACK_ENDPOINT=false").Options().EndpointOptions
	if got.UseFIPSEndpoint != aws.FIPSEndpointStateEnabled {
		t.Error("FIPS is off, want it on")
	}
	if got.UseDualStackEndpoint != aws.DualStackEndpointStateEnabled {
		t.Error("dual-stack is off, want it on")
	}
}

func TestCertificatesAfterEnv(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	own := tempFile(t, "own.pem", string(pem.EncodeToMemory(&pem.Block{
		Type: "CERTIFICATE", Bytes: server.Certificate().Raw,
	})))
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	other := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})

	for name, bundle := range map[string]string{
		"running cluster": tempFile(t, "authority.pem", string(other)),
		"lost cluster":    filepath.Join(t.TempDir(), "authority.pem"),
	} {
		t.Run(name, func(t *testing.T) {
			b := openAfterEnv(t, "[default]\nca_bundle = "+own+"\n"+ownKey,
				"AWS_CA_BUNDLE="+bundle, "NODE_EXTRA_CA_CERTS="+bundle, "AWS_ENDPOINT_URL_S3="+server.URL)
			if _, err := b.head(t.Context(), "file"); err != nil {
				t.Errorf("got %v, want the profile's certificate to be trusted", err)
			}
		})
	}
}
