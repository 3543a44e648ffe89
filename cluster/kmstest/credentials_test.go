package kmstest_test

import (
	"errors"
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

const (
	usersKey    = "AKIAUSERSOWNKEY00001"
	aliceKey    = "AKIAALICEEXAMPLE0001"
	rejectedKey = "hidden-by-meridian"
)

// asDeveloper selects a profile with an access key and a Region, and a stand-in for AWS. The function that it returns
// sends a request as unchanged code does, and returns the access key and the Region of its signature.
func asDeveloper(t *testing.T) (signer func(*testing.T) string) {
	standIn := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, scope, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		parts := strings.Split(scope, "/")
		if len(parts) < 3 { // the library asks whether this is a Meridian with an identity file
			http.NotFound(w, r)
			return
		}
		w.Write([]byte(`{"NextMarker": "` + parts[0] + " in " + parts[2] + `"}`))
	}))
	t.Cleanup(standIn.Close)
	profiles := filepath.Join(t.TempDir(), "config")
	text := "[profile dev]\nregion = eu-north-1\naws_access_key_id = " + usersKey + "\naws_secret_access_key = x\n" +
		"[profile local]\nregion = us-west-2\naws_access_key_id = 222233334444\naws_secret_access_key = test\n" +
		"endpoint_url = " + standIn.URL + "\n"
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
	wantRejectedKey := func(t *testing.T) {
		wantSigner(t, signer, rejectedKey+" in eu-north-1")
	}

	t.Run("first handle", func(t *testing.T) {
		server := kmstest.Start(t, kmstest.Regions("eu-west-1"))
		t.Run("a second one closes", func(t *testing.T) { server.For(t) })
		wantRejectedKey(t)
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
			wantRejectedKey(t)
		})
	}
}

func wantSigner(t *testing.T, signer func(*testing.T) string, want string) {
	t.Helper()
	if got := signer(t); got != want {
		t.Errorf("a request was signed by %s, want %s", got, want)
	}
}

func TestEveryHandleHidesCredentials(t *testing.T) {
	signer := asDeveloper(t)
	t.Setenv("AWS_ACCESS_KEY_ID", usersKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", "x")
	server := kmstest.Start(t, kmstest.Regions("eu-west-1"), kmstest.Account("111122223333"))
	t.Setenv("AWS_ACCESS_KEY_ID", usersKey)

	t.Run("new handle", func(t *testing.T) {
		server.For(t)
		wantSigner(t, signer, rejectedKey+" in eu-north-1")
		if !slices.Contains(kmstest.UserEnvironment(), "AWS_ACCESS_KEY_ID="+usersKey) {
			t.Error("meridian commands do not get the user's key")
		}
	})
	wantSigner(t, signer, rejectedKey+" in eu-north-1")

	server.Setenv("eu-west-1")
	server.For(t)
	if got, want := os.Getenv("AWS_ACCESS_KEY_ID"), "111122223333"; got != want {
		t.Errorf("a new handle changed the redirect's access key to %s, want %s", got, want)
	}
}

func TestHandlesKeepOtherCredentials(t *testing.T) {
	signer := asDeveloper(t)
	t.Run("profile beside a login", func(t *testing.T) {
		t.Setenv("AWS_PROFILE", "local")
		t.Setenv("AWS_ENDPOINT_URL_KMS", "")
		t.Setenv("AWS_ENDPOINT_URL", "")
		kmstest.OK(t, errors.Join(os.Unsetenv("AWS_ENDPOINT_URL_KMS"), os.Unsetenv("AWS_ENDPOINT_URL")))
		kmstest.Start(t, kmstest.Regions("eu-west-1"))
		wantSigner(t, signer, "222233334444 in us-west-2")
	})

	t.Setenv("AWS_ACCESS_KEY_ID", "444455556666")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "test")
	server := kmstest.Start(t, kmstest.Regions("eu-west-1"))
	wantSigner(t, signer, "444455556666 in eu-north-1")

	t.Setenv("AWS_ACCESS_KEY_ID", aliceKey)
	server.For(t)
	wantSigner(t, signer, rejectedKey+" in eu-north-1")

	identities := filepath.Join(t.TempDir(), "identity.yaml")
	text := `accounts: [{id: "111122223333", root: {accessKeys: [{id: ` + aliceKey + `, secret: a-secret-for-tests}]}}]`
	kmstest.OK(t, os.WriteFile(identities, []byte(text), 0o600))
	kmstest.Start(t, kmstest.Regions("eu-west-1"), kmstest.IdentityFile(identities))
	wantSigner(t, signer, aliceKey+" in eu-north-1")
}

// The key may be that of a user of a remote server, whose test must not pass as the root user.
func TestMeridianRejectsHiddenKey(t *testing.T) {
	asDeveloper(t)
	server := kmstest.Start(t, kmstest.Regions("eu-north-1"))
	t.Setenv("AWS_ENDPOINT_URL_KMS", server.URL)
	cfg, err := config.LoadDefaultConfig(t.Context())
	kmstest.OK(t, err)
	_, err = kms.NewFromConfig(cfg).ListKeys(t.Context(), &kms.ListKeysInput{})
	if err == nil || !strings.Contains(err.Error(), "UnrecognizedClientException") {
		t.Errorf("ListKeys returned %v, want UnrecognizedClientException", err)
	}
}

// A loader of .env files sets only the variables that do not exist.
func TestHandleReservesTheAccessKeyVariable(t *testing.T) {
	asDeveloper(t)
	kmstest.Start(t, kmstest.Regions("eu-west-1"))
	if value, exists := os.LookupEnv("AWS_ACCESS_KEY_ID"); !exists || value != "" {
		t.Errorf("AWS_ACCESS_KEY_ID is %q and exists: %t, want an empty variable", value, exists)
	}
}

func TestKeepCredentials(t *testing.T) {
	signer := asDeveloper(t)
	t.Setenv("MERIDIAN_KEEP_CREDENTIALS", "1")
	kmstest.Start(t, kmstest.Regions("eu-west-1"))
	wantSigner(t, signer, usersKey+" in eu-north-1")
}
