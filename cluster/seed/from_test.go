package seed_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/kms"
	"github.com/aws/aws-sdk-go-v2/service/kms/types"

	"github.com/meridian-kms/meridian/cluster/endpoint"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/seed"
	"github.com/meridian-kms/meridian/keyengine/primitive/builtin"
)

// account is a file that `meridian seed from` wrote.
const account = "testdata/account.yaml"

// TestFrom takes an account over, runs an application's tests with its keys, and reads the account back.
func TestFrom(t *testing.T) {
	service := kmstest.Start(t, kmstest.Regions("us-east-1", "eu-west-1"), kmstest.SeedFile(account))
	eastClient, westClient := kms.NewFromConfig(service.Config("us-east-1")), kms.NewFromConfig(service.Config("eu-west-1"))

	t.Run("what one Region encrypts by an alias, the other decrypts", func(t *testing.T) {
		sealed, err := eastClient.Encrypt(t.Context(), &kms.EncryptInput{KeyId: aws.String("alias/global-0"), Plaintext: []byte("order 1")})
		if err != nil {
			t.Fatal(err)
		}
		opened, err := westClient.Decrypt(t.Context(), &kms.DecryptInput{CiphertextBlob: sealed.CiphertextBlob})
		if err != nil || string(opened.Plaintext) != "order 1" {
			t.Errorf("%v, %v", opened, err)
		}
	})
	t.Run("a key that production has disabled refuses", func(t *testing.T) {
		_, err := eastClient.Encrypt(t.Context(), &kms.EncryptInput{KeyId: aws.String("alias/off"), Plaintext: []byte("order 2")})
		if disabled := new(types.DisabledException); !errors.As(err, &disabled) {
			t.Error(err)
		}
	})
	t.Run("the key for invoices signs", func(t *testing.T) {
		_, err := eastClient.Sign(t.Context(), &kms.SignInput{
			KeyId: aws.String("alias/ecc-nist-p256-sign"), Message: []byte("invoice"), SigningAlgorithm: types.SigningAlgorithmSpecEcdsaSha256,
		})
		if err != nil {
			t.Error(err)
		}
	})

	from := endpoint.Endpoint{URL: service.URL}
	taken, err := seed.From(t.Context(), from, []string{"us-east-1", "eu-west-1"}, "", builtin.Set())
	if err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile(account)
	if err != nil {
		t.Fatal(err)
	}
	if got := withoutHead(taken.File); got != withoutHead(want) {
		t.Errorf("the account came back as\n%s", got)
	}

	taken, err = seed.From(t.Context(), from, []string{"eu-west-1"}, "111122223333", builtin.Set())
	if err != nil {
		t.Fatal(err)
	}
	if len(taken.Left) != 3 || !strings.Contains(taken.Left[0], "its primary is in a Region that was not read") {
		t.Errorf("left out: %q", taken.Left)
	}
	if _, err := seed.Parse(taken.File, builtin.Set()); err != nil || bytes.Contains(taken.File, []byte("000000000000")) {
		t.Errorf("%v in\n%s", err, taken.File)
	}
}

// withoutHead is a seed file without its comments.
func withoutHead(file []byte) string {
	_, keys, _ := strings.Cut(string(file), "keys:\n")
	return keys
}

// recorded answers calls as an account of AWS's does: with a policy for a role that was deleted, a key store, and pages.
type recorded map[string]string

// RoundTrip implements http.RoundTripper.
func (r recorded) RoundTrip(request *http.Request) (*http.Response, error) {
	_, operation, _ := strings.Cut(request.Header.Get("X-Amz-Target"), ".")
	input, err := io.ReadAll(request.Body)
	body, status := r[operation+string(input)], http.StatusOK
	if body == "" {
		body = r[operation]
	}
	if strings.Contains(body, "__type") {
		status = http.StatusBadRequest
	}
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: request}, err
}

func TestFromAnAccountOfAWS(t *testing.T) {
	const one, two = "00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"
	answers := recorded{
		"ListAliases":                        `{"Aliases":[{"AliasName":"alias/aws/s3","TargetKeyId":"` + one + `"}]}`,
		"ListKeys{}":                         `{"Keys":[{"KeyId":"` + one + `"}],"Truncated":true,"NextMarker":"next"}`,
		`ListKeys{"Marker":"next"}`:          `{"Keys":[{"KeyId":"` + two + `"}]}`,
		`DescribeKey{"KeyId":"` + one + `"}`: `{"KeyMetadata":{"KeyId":"` + one + `","AWSAccountId":"111122223333","KeyState":"Enabled","KeySpec":"SYMMETRIC_DEFAULT","Origin":"EXTERNAL"}}`,
		`DescribeKey{"KeyId":"` + two + `"}`: `{"KeyMetadata":{"KeyId":"` + two + `","KeyState":"Unavailable","CustomKeyStoreId":"cks-1"}}`,
		"ListResourceTags":                   `{"Tags":[]}`,
		"ListGrants":                         `{"Grants":[]}`,
		"GetKeyRotationStatus":               `{"__type":"UnsupportedOperationException"}`,
		"GetKeyPolicy":                       `{"Policy":"{\"Version\":\"2012-10-17\",\"Statement\":[{\"Effect\":\"Allow\",\"Principal\":{\"AWS\":\"AROAEXAMPLE123456789A\"},\"Action\":\"kms:*\",\"Resource\":\"*\"}]}"}`,
	}
	from := endpoint.Endpoint{URL: "http://localhost", HTTP: &http.Client{Transport: answers}}
	taken, err := seed.From(t.Context(), from, []string{"us-east-1"}, "", builtin.Set())
	if err != nil {
		t.Fatal(err)
	}
	if len(taken.Left) != 1 || !strings.Contains(taken.Left[0], two+" in us-east-1: it is in a key store") {
		t.Errorf("left out: %q", taken.Left)
	}
	file, err := seed.Parse(taken.File, builtin.Set())
	if err != nil || len(file.Keys) != 1 {
		t.Fatalf("%v in\n%s", err, taken.File)
	}
	if k := file.Keys[0]; len(k.Material) != 32 || !strings.Contains(*k.Create.Policy, "arn:aws:iam::999999999999:user/deleted-AROA") || len(k.Aliases) > 0 {
		t.Errorf("%s", taken.File)
	}
}
