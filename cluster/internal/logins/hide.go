// Package logins hides the user's AWS logins from a test and its child processes. A login is a source of credentials
// that may reach an AWS account. Nothing else changes, so a request either keeps its caller and endpoint, or fails.
//
// The library for Go uses a [Hider] directly, and those for Python and Node.js through `meridian hide-logins`.
package logins

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"net/url"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/awsenv"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/layout"
)

// lookupTimeout limits the wait for a server's data directory. Without it, that server's keys are hidden too.
const lookupTimeout = 5 * time.Second

// profileFiles holds the default of each variable that names a file of profiles.
var profileFiles = map[string]string{
	"AWS_CONFIG_FILE":              "~/.aws/config",
	"AWS_SHARED_CREDENTIALS_FILE":  "~/.aws/credentials",
	"AWS_CREDENTIAL_PROFILES_FILE": "~/.aws/credentials", // the SDK for Java 1
}

// A Process is a test's process, whose logins must be hidden. The test libraries send it as JSON.
type Process struct {
	Env     map[string]string `json:"env"`
	Dir     string            `json:"dir"`     // the working directory, for relative paths in Env
	Servers []string          `json:"servers"` // the URLs of its open handles
}

// A Hider computes the changes of an environment that disable its logins, and owns the temporary files that they name.
// The zero value is ready for use. It is not safe for concurrent use.
type Hider struct {
	dir string // empty until there is a file
}

// Changes returns the new value of each variable that must change, or "" for one to unset. It leaves the access keys
// that a server's identity file defines, because those select a test's caller.
func (h *Hider) Changes(ctx context.Context, p Process) (map[string]string, error) {
	keys := sync.OnceValue(func() []string { return p.definedKeys(ctx) })
	isDefined := func(key string) bool { return slices.Contains(keys(), key) }

	changes := map[string]string{}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(p.Env)), loginsWhenUnset) {
		if value := disableLogin(name, p.Env[name], isDefined); value != p.Env[name] {
			changes[name] = value
		}
	}

	for name, fallback := range profileFiles {
		text := awsenv.ReadConfig(p.path(cmp.Or(p.Env[name], fallback)))
		disabled := disableProfileLogins(text, isDefined)
		if disabled == text {
			continue
		}
		path, err := h.write(disabled)
		if err != nil {
			return nil, fmt.Errorf("cannot write a copy of the AWS profiles without their logins: %w", err)
		}
		changes[name] = path
	}
	return changes, nil
}

// write returns the path of a file with the text. Equal texts share a file, which never changes while clients read it.
func (h *Hider) write(text string) (string, error) {
	if h.dir == "" {
		dir, err := os.MkdirTemp("", "meridian-profiles-")
		if err != nil {
			return "", err
		}
		h.dir = dir
	}
	path := filepath.Join(h.dir, fmt.Sprintf("%x", sha256.Sum256([]byte(text))))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	return path, os.WriteFile(path, []byte(text), 0o600)
}

// Close removes the temporary files. The Hider stays usable.
func (h *Hider) Close() error {
	dir := h.dir
	h.dir = ""
	return os.RemoveAll(dir)
}

// path returns the file that the process's clients read for a variable's value.
func (p Process) path(value string) string {
	path := awsenv.ExpandPath(value, func(name string) string {
		if name == "HOME" && p.Env[name] == "" {
			if u, err := user.Current(); err == nil {
				return u.HomeDir
			}
		}
		return p.Env[name]
	})
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(p.Dir, path)
}

// definedKeys returns the access key IDs in the identity files of the process's servers, including a local one that
// its environment selects. A server whose data directory is not readable here contributes none.
func (p Process) definedKeys(ctx context.Context) (keys []string) {
	servers := slices.Clone(p.Servers)
	if endpoint := cmp.Or(p.Env["AWS_ENDPOINT_URL_KMS"], p.Env["AWS_ENDPOINT_URL"]); isLoopbackURL(endpoint) {
		servers = append(servers, strings.TrimSuffix(endpoint, "/"))
	}
	slices.Sort(servers)

	for _, server := range slices.Compact(servers) {
		var overview struct{ Folder string }
		lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
		err := client.ReadOverview(lookup, nil, server, &overview)
		cancel()
		if err != nil || overview.Folder == "" {
			continue
		}
		file := layout.Dir(overview.Folder).IdentityFile()
		if directory, err := layout.Load(file, identity.MaxBytes, nil, identity.Parse); err == nil && directory != nil {
			keys = slices.AppendSeq(keys, maps.Keys(directory.AccessKeys("aws"))) // IDs do not depend on the partition
		}
	}
	return keys
}

func isLoopbackURL(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}
