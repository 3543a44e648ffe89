package kmstest

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/logins"
)

// keepCredentialsVar is the environment variable that turns hideCredentials off.
const keepCredentialsVar = "MERIDIAN_KEEP_CREDENTIALS"

// hidden is the state of hideCredentials. It belongs to the process, because [testing.T.Setenv] would rule out
// parallel tests.
var hidden = struct {
	sync.Mutex
	hider   logins.Hider
	servers []string            // the URL of each open handle
	users   map[setting]setting // the user's setting for each one that replaces it
}{users: map[setting]setting{}}

// A setting is the state of an environment variable.
type setting struct {
	name, value string
	exists      bool
}

type environment map[string]string

func currentEnvironment() environment {
	env := environment{}
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		env[name] = value
	}
	return env
}

func (e environment) get(name string) setting {
	value, exists := e[name]
	return setting{name, value, exists}
}

func (e environment) set(s setting) {
	if s.exists {
		e[s.name] = s.value
	} else {
		delete(e, s.name)
	}
}

// hideCredentials disables the user's AWS logins until t ends. url is that of the handle's server.
func hideCredentials(t testing.TB, url string) {
	if keep := os.Getenv(keepCredentialsVar); keep == "1" || keep == "true" {
		return
	}
	t.Cleanup(func() {
		hidden.Lock()
		defer hidden.Unlock()
		i := slices.Index(hidden.servers, url)
		hidden.servers = slices.Delete(hidden.servers, i, i+1)
		OK(t, updateEnvironment())
	})

	hidden.Lock()
	defer hidden.Unlock()
	hidden.servers = append(hidden.servers, url)
	OK(t, updateEnvironment())
}

// updateEnvironment makes the environment the user's, without its logins if a handle is open. It runs whenever a handle
// opens or closes, because other code may have added a login meanwhile.
func updateEnvironment() (err error) {
	current := currentEnvironment()
	want := withUsersSettings(current)
	if len(hidden.servers) == 0 {
		clear(hidden.users)
		err = hidden.hider.Close()
	} else if err := disableLogins(want); err != nil {
		return err
	}

	for name := range current {
		if _, exists := want[name]; !exists {
			err = errors.Join(err, os.Unsetenv(name))
		}
	}
	for name, value := range want {
		if want.get(name) != current.get(name) {
			err = errors.Join(err, os.Setenv(name, value))
		}
	}
	return err
}

// disableLogins changes env, and remembers the settings that it replaces.
func disableLogins(env environment) error {
	changes, err := hidden.hider.Changes(context.Background(), logins.Process{Env: env, Servers: hidden.servers})
	if err != nil {
		return err
	}
	replace := func(s setting) {
		if _, known := hidden.users[s]; !known {
			hidden.users[s] = env.get(s.name)
		}
		env.set(s)
	}
	for name, value := range changes {
		replace(setting{name, value, value != ""})
	}

	// Clients ignore an empty variable, but a loader of .env files does not fill it with a login.
	if key := env.get("AWS_ACCESS_KEY_ID"); !key.exists {
		replace(setting{name: key.name, exists: true})
	}
	return nil
}

// withUsersSettings returns env with the replaced variables restored, except those that other code has set since.
func withUsersSettings(env environment) environment {
	restored := maps.Clone(env)
	for replacement, users := range hidden.users {
		if env.get(replacement.name) == replacement {
			restored.set(users)
		}
	}
	return restored
}

// userEnvironment returns the environment of a meridian process, whose backups and root keys need the user's
// credentials. After [KMS.Setenv], the process gets the test's environment, like any other.
func userEnvironment() (env []string) {
	hidden.Lock()
	defer hidden.Unlock()
	if redirects.Load() > 0 {
		return os.Environ()
	}
	for name, value := range withUsersSettings(currentEnvironment()) {
		env = append(env, name+"="+value)
	}
	return env
}
