package objectstore

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestCredentialProcessAfterEnv(t *testing.T) {
	issuer := httptest.NewServer(http.HandlerFunc(issueCredentials))
	defer issuer.Close()
	script := tempFile(t, "helper.sh", `env | grep '^AWS_' | cut -d= -f1 | LC_ALL=C sort >"$SEEN"
		echo '{"Version": 1, "AccessKeyId": "helper", "SecretAccessKey": "x"}'`)
	defaults := "[default]\nregion = eu-west-1\nendpoint_url = " + issuer.URL + "\n"
	process := "credential_process = sh '" + script + "'\n"

	for name, profiles := range map[string]string{
		"profile":        defaults + process,
		"source profile": defaults + "role_arn = " + roleARN + "\nsource_profile = base\n[profile base]\n" + process,
	} {
		t.Run(name, func(t *testing.T) {
			seen := filepath.Join(t.TempDir(), "seen")
			bundle := filepath.Join(t.TempDir(), "authority.pem")
			b := openAfterEnv(t, profiles,
				"SEEN="+seen, "AWS_USE_FIPS_ENDPOINT=false", "AWS_CA_BUNDLE="+bundle, "NODE_EXTRA_CA_CERTS="+bundle)
			if _, err := b.Options().Credentials.Retrieve(t.Context()); err != nil {
				t.Fatal(err)
			}

			got, err := os.ReadFile(seen)
			if err != nil {
				t.Fatal(err)
			}
			want := []string{"AWS_CONFIG_FILE", "AWS_EC2_METADATA_DISABLED", "AWS_SHARED_CREDENTIALS_FILE"}
			if diff := cmp.Diff(want, strings.Fields(string(got))); diff != "" {
				t.Errorf("variables of the credential_process (-want +got):\n%s", diff)
			}
		})
	}
}
