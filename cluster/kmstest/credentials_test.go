package kmstest_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/kmstest"
)

// asDeveloper selects a profile with an access key and a Region, and a stand-in for AWS. The function that it returns
// sends a request as unchanged code does, and returns the access key and the Region of its signature.
func asDeveloper(t *testing.T) (signer func(*testing.T) string) {
	standIn := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, scope, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		parts := strings.Split(scope, "/")
		w.Write([]byte(`{"NextMarker": "` + parts[0] + " in " + parts[2] + `"}`))
	}))
	t.Cleanup(standIn.Close)
	profiles := filepath.Join(t.TempDir(), "config")
	const text = "[profile dev]\nregion = eu-north-1\naws_access_key_id = MINE\naws_secret_access_key = x\n"
	kmstest.OK(t, os.WriteFile(profiles, []byte(text), 0o600))
	for _, name := range []string{"AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		t.Setenv(name, "")
		kmstest.OK(t, os.Unsetenv(name))
	}
	t.Setenv("AWS_CONFIG_FILE", profiles)
	t.Setenv("AWS_PROFILE", "dev")
	t.Setenv("AWS_ENDPOINT_URL_KMS", standIn.URL)

	return func(t *testing.T) string {
		cfg, err := config.LoadDefaultConfig(t.Context())
		kmstest.OK(t, err)
		client := kms.NewFromConfig(cfg)
		if endpoint := client.Options().BaseEndpoint; endpoint == nil || *endpoint != standIn.URL {
			t.Fatal("the client's endpoint has changed")
		}
		out, err := client.ListKeys(t.Context(), &kms.ListKeysInput{})
		kmstest.OK(t, err)
		return *out.NextMarker
	}
}

func TestHandlesHideUsersCredentials(t *testing.T) {
	signer := asDeveloper(t)
	before := slices.Sorted(slices.Values(os.Environ()))
	wantTestKey := func(t *testing.T) {
		if got, want := signer(t), "test in eu-north-1"; got != want {
			t.Errorf("a request was signed by %s, want %s", got, want)
		}
	}

	t.Run("first handle", func(t *testing.T) {
		server := kmstest.Start(t, kmstest.Regions("eu-west-1"))
		t.Run("a second one closes", func(t *testing.T) { server.For(t) })
		wantTestKey(t)
		if !slices.Equal(slices.Sorted(slices.Values(kmstest.UserEnvironment())), before) {
			t.Error("meridian commands do not get the user's environment")
		}
	})
	if after := slices.Sorted(slices.Values(os.Environ())); !slices.Equal(after, before) {
		t.Error("the environment was not restored") // it is not printed, because it may hold secrets
	}

	for range 2 {
		t.Run("parallel", func(t *testing.T) {
			t.Parallel()
			kmstest.Start(t, kmstest.Regions("eu-west-1"))
			wantTestKey(t)
		})
	}
}

func TestEveryHandleHidesCredentials(t *testing.T) {
	signer := asDeveloper(t)
	wantKey := func(t *testing.T, key string) {
		t.Helper()
		if got, want := signer(t), key+" in eu-north-1"; got != want {
			t.Errorf("a request was signed by %s, want %s", got, want)
		}
	}
	server := kmstest.Start(t, kmstest.Regions("eu-west-1"), kmstest.Account("111122223333"))
	t.Setenv("AWS_ACCESS_KEY_ID", "LATER")

	t.Run("new handle", func(t *testing.T) {
		server.For(t)
		wantKey(t, "test")
		env := kmstest.UserEnvironment()
		for _, variable := range []string{"AWS_ACCESS_KEY_ID=LATER", "AWS_PROFILE=dev"} {
			if !slices.Contains(env, variable) {
				t.Errorf("meridian commands do not get %s", variable)
			}
		}
	})
	wantKey(t, "LATER")

	server.Setenv("eu-west-1")
	server.For(t)
	if got, want := os.Getenv("AWS_ACCESS_KEY_ID"), "111122223333"; got != want {
		t.Errorf("a new handle changed the redirect's access key to %s, want %s", got, want)
	}
}

func TestKeepCredentials(t *testing.T) {
	signer := asDeveloper(t)
	t.Setenv("MERIDIAN_KEEP_CREDENTIALS", "1")
	kmstest.Start(t, kmstest.Regions("eu-west-1"))
	if got, want := signer(t), "MINE in eu-north-1"; got != want {
		t.Errorf("a request was signed by %s, want %s", got, want)
	}
}
