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
	layers []*layer // oldest first
}

// A layer holds the changes of one call of hideCredentials.
type layer struct {
	changes  []change
	released bool
}

// A change replaces the user's value of an environment variable. An empty value stands for a variable that is not set.
type change struct{ name, user, test string }

// hideCredentials makes the test key the SDK's default credentials until t ends, so that every new handle finds the
// user's hidden.
//
// Other code can put them back while a handle is open, so each call adds a layer of changes. Layers are undone newest
// first, so a handle that closes never exposes a later one.
func hideCredentials(t testing.TB) {
	if keep := os.Getenv(keepCredentialsVar); keep == "1" || keep == "true" {
		return
	}
	hidden.Lock()
	defer hidden.Unlock()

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
	if key := redirectKey.Load(); key != nil {
		values["AWS_ACCESS_KEY_ID"] = *key
	}
	values["AWS_SECRET_ACCESS_KEY"] = view.DevSecretKey
	values["AWS_REGION"] = defaultRegion(t.Context())

	l := &layer{}
	for name, value := range values {
		l.changes = append(l.changes, change{name, os.Getenv(name), value})
		setenv(name, value)
	}
	hidden.layers = append(hidden.layers, l)
	t.Cleanup(l.release)
}

func (l *layer) release() {
	hidden.Lock()
	defer hidden.Unlock()
	l.released = true
	for i, newest := range slices.Backward(hidden.layers) {
		if !newest.released {
			return
		}
		newest.undo(os.Getenv, setenv)
		hidden.layers = hidden.layers[:i]
	}
}

// undo restores the variables, except those that other code has set or restored since.
func (l *layer) undo(get func(name string) string, set func(name, value string)) {
	for _, c := range l.changes {
		if get(c.name) == c.test {
			set(c.name, c.user)
		}
	}
}

// userEnvironment returns the environment of a meridian process, whose backups and root keys need the user's
// credentials. After [KMS.Setenv], the process gets the test's environment, like any other.
func userEnvironment() []string {
	hidden.Lock()
	defer hidden.Unlock()
	env := os.Environ()
	if redirectKey.Load() != nil {
		return env
	}

	restored := map[string]string{}
	get := func(name string) string {
		if value, ok := restored[name]; ok {
			return value
		}
		return os.Getenv(name)
	}
	for _, l := range slices.Backward(hidden.layers) {
		l.undo(get, func(name, value string) { restored[name] = value })
	}

	for name, value := range restored {
		env = slices.DeleteFunc(env, func(v string) bool { return strings.HasPrefix(v, name+"=") })
		if value != "" {
			env = append(env, name+"="+value)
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
