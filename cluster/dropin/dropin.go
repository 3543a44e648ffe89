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
	first := func(names ...string) string {
		for _, name := range names {
			if v := env(name); v != "" {
				return v
			}
		}
		return ""
	}
	if gateway, _, _ := strings.Cut(env("GATEWAY_LISTEN"), ","); gateway != "" {
		s.Listen = gateway
		if !strings.Contains(gateway, ":") {
			s.Listen += ":4566" // LocalStack's default port
		}
	} else if port := first("EDGE_PORT", "PORT"); port != "" {
		s.Listen = "0.0.0.0:" + port
	}
	if data := first("KMS_DATA_PATH", "DATA_PATH"); data != "" {
		s.Data = filepath.Join(data, "meridian") // a subdirectory, to avoid the other emulator's files
	} else if isTrue(env("PERSISTENCE")) {
		s.Data = filepath.Join(dataDir, "meridian")
	}
	switch level := strings.ToLower(env("LS_LOG")); {
	case strings.HasPrefix(level, "trace") || (level == "" && isTrue(env("DEBUG"))):
		s.LogLevel = "debug"
	case level == "warning":
		s.LogLevel = "warn"
	case slices.Contains([]string{"debug", "info", "warn", "error"}, level):
		s.LogLevel = level
	}
	// usable returns the first of the named environment variables that has a valid value. It skips
	// values that the other emulators tolerate but Meridian cannot use.
	usable := func(valid func(string) bool, names ...string) string {
		for _, name := range names {
			if v := env(name); v != "" && valid(v) {
				return v
			} else if v != "" {
				s.Ignored = append(s.Ignored, name)
			}
		}
		return ""
	}
	s.SeedFile = usable(exists, "KMS_SEED_PATH", "SEED_PATH")
	if first("KMS_SEED_PATH", "SEED_PATH") == "" && exists(seedFile) {
		s.SeedFile = seedFile
	}
	s.Account = usable(arn.ValidAccount, "KMS_ACCOUNT_ID", "ACCOUNT_ID")
	s.SeedRegion = usable(arn.ValidRegion, "KMS_REGION", "REGION")
	s.Region = cmp.Or(s.SeedRegion, usable(arn.ValidRegion, "AWS_REGION", "AWS_DEFAULT_REGION", "DEFAULT_REGION"))
	s.Host, _, _ = strings.Cut(first("LOCALSTACK_HOST", "HOSTNAME_EXTERNAL", "LOCALSTACK_HOSTNAME"), ":")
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

func isTrue(text string) bool {
	yes, err := strconv.ParseBool(text)
	return err == nil && yes
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
