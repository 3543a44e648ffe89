// Package dropin lets Meridian replace LocalStack or local-kms in existing setups. It implements
// their health endpoints, init script directories and environment variables.
//
//	s := dropin.NewStages(dropin.InitDir, log)
//	door.Also = dropin.Routes(s, version, reset) // serves /_localstack/...
//	s.Run(ctx, dropin.Ready, env)
//	settings := dropin.FromEnvironment(os.Getenv)
//
// Names and formats follow the documentation of LocalStack and local-kms.
package dropin

import (
	"cmp"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

// Routes returns a function that registers LocalStack's health, init status and state reset
// endpoints. State reset requests are forwarded to the path reset.
func Routes(s *Stages, version, reset string) func(*http.ServeMux) {
	health := func(w http.ResponseWriter, r *http.Request) { s.serveHealth(w, r, version) }
	return func(mux *http.ServeMux) {
		mux.HandleFunc("GET /_localstack/health", health)
		mux.HandleFunc("GET /health", health) // the path before LocalStack 1.3
		mux.HandleFunc("GET /_localstack/info", func(w http.ResponseWriter, _ *http.Request) {
			info := map[string]any{"version": version, "edition": "meridian", "is_license_activated": false}
			writeJSON(w, http.StatusOK, info)
		})
		mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.RawQuery == "" && r.Header.Get("Authorization") == "" {
				return // a health check such as curl -f http://localhost:4566
			}
			api, _ := mux.Handler(&http.Request{Method: http.MethodPost, Host: r.Host, URL: r.URL})
			api.ServeHTTP(w, r)
		})
		mux.Handle("GET /_localstack/init", s)
		mux.Handle("GET /_localstack/init/{stage}", s)
		mux.HandleFunc("POST /_localstack/state/reset", func(w http.ResponseWriter, r *http.Request) {
			r.URL.Path = reset
			mux.ServeHTTP(w, r)
		})
	}
}

// Settings holds the configuration read from other emulators' environment variables. An empty field
// means that the variable is not set.
type Settings struct {
	Listen   string // listen address, host:port
	Data     string // data directory
	LogLevel string
	SeedFile string
	Region   string // default Region of clients
	// SeedRegion is the Region for seed file keys that do not specify one.
	SeedRegion string
	Account    string   // account of seeded keys and of callers without a known access key
	Host       string   // host name by which clients reach the server
	Ignored    []string // variables that are unsupported or have an unusable value
	// ExtraPort is a second port on which to serve all Regions, or 0.
	ExtraPort int
}

// Default paths in the container images of LocalStack (data) and local-kms (seed file).
const (
	dataDir  = "/var/lib/localstack"
	seedFile = "/init/seed.yaml"
)

// FromEnvironment reads LocalStack's and local-kms's environment variables through env. It translates
// them to Meridian's settings, and lists in s.Ignored those that are set but unsupported or unusable.
func FromEnvironment(env func(string) string) (s Settings) {
	s.Listen = listenAddress(env)
	s.Data = dataDirectory(env)
	s.LogLevel = logLevel(env)
	s.SeedFile = s.firstValid(env, exists, "KMS_SEED_PATH", "SEED_PATH")
	if firstSet(env, "KMS_SEED_PATH", "SEED_PATH") == "" && exists(seedFile) {
		s.SeedFile = seedFile // local-kms's default path
	}
	s.Account = s.firstValid(env, arn.ValidAccount, "KMS_ACCOUNT_ID", "ACCOUNT_ID")
	// local-kms's variables set the Region of both seed file keys and clients. The others affect only clients.
	s.SeedRegion = s.firstValid(env, arn.ValidRegion, "KMS_REGION", "REGION")
	clientRegion := s.firstValid(env, arn.ValidRegion, "AWS_REGION", "AWS_DEFAULT_REGION", "DEFAULT_REGION")
	s.Region = cmp.Or(s.SeedRegion, clientRegion)
	hostAndPort := firstSet(env, "LOCALSTACK_HOST", "HOSTNAME_EXTERNAL", "LOCALSTACK_HOSTNAME")
	s.Host, _, _ = strings.Cut(hostAndPort, ":")
	unsupported := []string{
		"USE_SSL", "CUSTOM_SSL_CERT_PATH", "EXTRA_CORS_ALLOWED_ORIGINS", "DISABLE_CORS_CHECKS", "INIT_SCRIPTS_PATH",
	}
	for _, name := range unsupported {
		if env(name) != "" {
			s.Ignored = append(s.Ignored, name)
		}
	}
	return s
}

// listenAddress returns the host:port that the other emulator would listen on, or "" if no variable sets it.
func listenAddress(env func(string) string) string {
	address, _, _ := strings.Cut(env("GATEWAY_LISTEN"), ",") // the first of a list
	if strings.Contains(address, ":") {
		return address
	}
	if address != "" {
		return address + ":4566" // LocalStack's default port
	}
	if port := firstSet(env, "EDGE_PORT", "PORT"); port != "" {
		return "0.0.0.0:" + port
	}
	return ""
}

// dataDirectory returns a subdirectory of the other emulator's data directory, so as to avoid its files. It
// returns "" if no variable asks for persistence.
func dataDirectory(env func(string) string) string {
	if dir := firstSet(env, "KMS_DATA_PATH", "DATA_PATH"); dir != "" {
		return filepath.Join(dir, "meridian")
	}
	if isTrue(env("PERSISTENCE")) {
		return filepath.Join(dataDir, "meridian")
	}
	return ""
}

// logLevel translates LocalStack's log level to Meridian's. It returns "" if the level is unset or unknown.
func logLevel(env func(string) string) string {
	switch level := strings.ToLower(env("LS_LOG")); {
	case strings.HasPrefix(level, "trace") || (level == "" && isTrue(env("DEBUG"))):
		return "debug"
	case level == "warning":
		return "warn"
	case slices.Contains([]string{"debug", "info", "warn", "error"}, level):
		return level
	}
	return ""
}

// firstSet returns the first non-empty value of the named environment variables, or "".
func firstSet(env func(string) string, names ...string) string {
	for _, name := range names {
		if v := env(name); v != "" {
			return v
		}
	}
	return ""
}

// firstValid is like firstSet, but skips the values that valid rejects and adds their variables to s.Ignored.
// The other emulators tolerate such values, so they are not errors.
func (s *Settings) firstValid(env func(string) string, valid func(string) bool, names ...string) string {
	for _, name := range names {
		v := env(name)
		if v == "" {
			continue
		}
		if valid(v) {
			return v
		}
		s.Ignored = append(s.Ignored, name)
	}
	return ""
}

func isTrue(text string) bool {
	yes, err := strconv.ParseBool(text)
	return err == nil && yes
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
