package kmstest

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
	"github.com/meridian-kms/meridian/cluster/internal/view"
)

// keepCredentialsVar is the environment variable that turns hideCredentials off.
const keepCredentialsVar = "MERIDIAN_KEEP_CREDENTIALS"

// hidden is the state of hideCredentials. It belongs to the process, because [testing.T.Setenv] would rule out
// parallel tests.
var hidden struct {
	sync.Mutex
	handles int
	changes []change
}

// A change replaces the user's value of an environment variable. An empty value stands for a variable that is not set.
type change struct{ name, user, test string }

// hideCredentials makes the test key the SDK's default credentials, until t and all other tests that called it end.
func hideCredentials(t testing.TB) {
	hidden.Lock()
	defer hidden.Unlock()
	t.Cleanup(restoreCredentials)
	hidden.handles++
	if keep := os.Getenv(keepCredentialsVar); hidden.handles > 1 || keep == "1" || keep == "true" {
		return
	}

	values := map[string]string{}
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); awsenv.SelectsCredentials(name) {
			values[name] = ""
		}
	}
	for _, v := range awsenv.NoProfiles() {
		values[v[0]] = v[1]
	}
	values["AWS_ACCESS_KEY_ID"] = view.DevAccessKey
	values["AWS_SECRET_ACCESS_KEY"] = view.DevSecretKey
	values["AWS_REGION"] = defaultRegion(t.Context())

	for name, value := range values {
		hidden.changes = append(hidden.changes, change{name, os.Getenv(name), value})
		setenv(name, value)
	}
}

func restoreCredentials() {
	hidden.Lock()
	defer hidden.Unlock()
	hidden.handles--
	if hidden.handles > 0 {
		return
	}
	for _, c := range hidden.changes {
		if c.inEffect() {
			setenv(c.name, c.user)
		}
	}
	hidden.changes = nil
}

// inEffect reports false if other code has set or restored the variable since.
func (c change) inEffect() bool { return os.Getenv(c.name) == c.test }

// userEnvironment returns the environment of a meridian process, whose backups and root keys need the user's
// credentials. After [KMS.Setenv], the process gets the test's environment, like any other.
func userEnvironment() []string {
	hidden.Lock()
	defer hidden.Unlock()
	env := os.Environ()
	if redirects.Load() > 0 {
		return env
	}
	for _, c := range hidden.changes {
		if !c.inEffect() {
			continue
		}
		env = slices.DeleteFunc(env, func(v string) bool { return strings.HasPrefix(v, c.name+"=") })
		if c.user != "" {
			env = append(env, c.name+"="+c.user)
		}
	}
	return env
}

// defaultRegion returns the Region of the environment or the profile, which clients still need once that is hidden.
func defaultRegion(ctx context.Context) string {
	env, _ := config.NewEnvConfig() // the application's own clients report an invalid setting
	if env.Region != "" {
		return env.Region
	}
	file := cmp.Or(env.SharedConfigFile, config.DefaultSharedConfigFilename())
	credentials := cmp.Or(env.SharedCredentialsFile, config.DefaultSharedCredentialsFilename())
	profile, _ := config.LoadSharedConfigProfile(ctx, cmp.Or(env.SharedConfigProfile, "default"),
		func(o *config.LoadSharedConfigOptions) {
			o.ConfigFiles = []string{file}
			o.CredentialsFiles = []string{credentials}
		})
	return profile.Region
}

// setenv sets a variable, or unsets it if value is empty. Both fail only for an invalid name.
func setenv(name, value string) {
	if value == "" {
		_ = os.Unsetenv(name)
		return
	}
	_ = os.Setenv(name, value)
}
