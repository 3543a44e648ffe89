package kmstest

import (
	"cmp"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/aws/aws-sdk-go-v2/config"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
)

// keepCredentialsVar is the environment variable that turns hideCredentials off.
const keepCredentialsVar = "MERIDIAN_KEEP_CREDENTIALS"

// initialEnvironment has the user's credentials even if a test has replaced them when the first handle opens.
var initialEnvironment = os.Environ()

// hidden is the state of hideCredentials. It belongs to the process, because [testing.T.Setenv] would rule out
// parallel tests.
var hidden struct {
	sync.Mutex
	logins []change // what the first open handle found
	copies []string // temporary files of profiles
	layers []*layer // oldest first
}

// A layer holds the changes of one call of hideCredentials.
type layer struct {
	changes  []change
	released bool
}

// A change replaces the user's value of an environment variable. An empty value stands for a variable that is not set.
type change struct{ name, user, test string }

// hideCredentials disables the user's AWS logins until t ends. Those are the ones that the first open handle finds:
// credentials that appear later are a test's own.
//
// Other code can put the user's back while a handle is open, so each call adds a layer of changes. Layers are undone
// newest first, so a handle that closes never exposes a later one.
func hideCredentials(t testing.TB) {
	if keep := os.Getenv(keepCredentialsVar); keep == "1" || keep == "true" {
		return
	}
	hidden.Lock()
	defer hidden.Unlock()

	l := &layer{}
	hidden.layers = append(hidden.layers, l)
	t.Cleanup(l.release)
	if len(hidden.layers) == 1 {
		hidden.logins = findLogins(t)
	}

	for _, c := range hidden.logins {
		if os.Getenv(c.name) == c.user {
			setenv(c.name, c.test)
			l.changes = append(l.changes, c)
		}
	}

	// Clients ignore an empty variable, but a loader of .env files does not fill it with a login.
	const accessKeyVar = "AWS_ACCESS_KEY_ID"
	if _, exists := os.LookupEnv(accessKeyVar); !exists {
		OK(t, os.Setenv(accessKeyVar, ""))
		l.changes = append(l.changes, change{name: accessKeyVar})
	}
}

// findLogins returns the changes that disable the logins of the initial and the current environment.
func findLogins(t testing.TB) []change {
	defaultFiles := map[string]string{
		"AWS_CONFIG_FILE":              config.DefaultSharedConfigFilename(),
		"AWS_SHARED_CREDENTIALS_FILE":  config.DefaultSharedCredentialsFilename(),
		"AWS_CREDENTIAL_PROFILES_FILE": config.DefaultSharedCredentialsFilename(), // the SDK for Java 1
	}
	var unset []string // these select a login also when they are not set
	others := []string{"AWS_EC2_METADATA_DISABLED", "AWS_ROLE_SESSION_NAME", "BOTO_CONFIG"}
	for _, name := range slices.AppendSeq(others, maps.Keys(defaultFiles)) {
		unset = append(unset, name+"=")
	}
	variables := slices.Concat(unset, initialEnvironment, os.Environ())
	slices.Sort(variables)

	var logins []change
	for _, variable := range slices.Compact(variables) {
		name, user, _ := strings.Cut(variable, "=")
		test := awsenv.DisableLogin(name, user)
		if file, ok := defaultFiles[name]; ok {
			test = cmp.Or(copyWithoutLogins(t, cmp.Or(user, file)), user)
		}
		if test != user {
			logins = append(logins, change{name, user, test})
		}
	}
	return logins
}

// copyWithoutLogins returns the name of a temporary copy of a file of profiles, or "" if the file has no login.
func copyWithoutLogins(t testing.TB, path string) string {
	text, _ := os.ReadFile(awsenv.ExpandPath(path, os.Getenv)) // if this fails, so does the SDK
	disabled := awsenv.DisableProfileLogins(string(text))
	if disabled == string(text) {
		return ""
	}

	file, err := os.CreateTemp("", "meridian-profiles-")
	OK(t, err)
	hidden.copies = append(hidden.copies, file.Name())
	_, err = file.WriteString(disabled)
	OK(t, errors.Join(err, file.Close()))
	return file.Name()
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

	for _, file := range hidden.copies {
		_ = os.Remove(file) // it holds no login
	}
	hidden.copies = nil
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
	if redirects.Load() > 0 {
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

// setenv sets a variable, or unsets it if value is empty. Both fail only for an invalid name.
func setenv(name, value string) {
	if value == "" {
		_ = os.Unsetenv(name)
		return
	}
	_ = os.Setenv(name, value)
}
