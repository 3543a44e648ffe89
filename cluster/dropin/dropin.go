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
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Routes returns a function that registers LocalStack's health, init status and state reset
// endpoints. State reset requests are forwarded to the path reset.
func Routes(s *Stages, version, reset string) func(*http.ServeMux) {
	health := struct {
		Services map[string]string `json:"services"`
		Edition  string            `json:"edition"`
		Version  string            `json:"version"`
	}{map[string]string{"kms": "running", "sts": "running"}, "meridian", version}
	return func(mux *http.ServeMux) {
		mux.HandleFunc("GET /_localstack/health", func(w http.ResponseWriter, _ *http.Request) { writeJSON(w, health) })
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
	Ignored  []string
}

// Default paths in the container images of LocalStack (data) and local-kms (seed file).
const (
	dataDir  = "/var/lib/localstack"
	seedFile = "/init/seed.yaml"
)

// FromEnvironment reads LocalStack's and local-kms's environment variables through env.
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
			s.Listen += ":4566"
		}
	} else if port := first("EDGE_PORT", "PORT"); port != "" {
		s.Listen = "0.0.0.0:" + port
	}
	if data := env("KMS_DATA_PATH"); data != "" {
		s.Data = filepath.Join(data, "meridian") // a subdirectory, to avoid the other emulator's files
	} else if isTrue(env("PERSISTENCE")) {
		s.Data = filepath.Join(dataDir, "meridian")
	}
	switch level := strings.ToLower(env("LS_LOG")); {
	case level == "trace" || level == "" && isTrue(env("DEBUG")):
		s.LogLevel = "debug"
	case level == "warning":
		s.LogLevel = "warn"
	case slices.Contains([]string{"debug", "info", "warn", "error"}, level):
		s.LogLevel = level
	}
	if s.SeedFile = env("KMS_SEED_PATH"); s.SeedFile == "" {
		if _, err := os.Stat(seedFile); err == nil {
			s.SeedFile = seedFile
		}
	}
	s.Region = first("KMS_REGION", "AWS_REGION", "AWS_DEFAULT_REGION", "DEFAULT_REGION")
	for _, name := range []string{"USE_SSL", "CUSTOM_SSL_CERT_PATH", "KMS_ACCOUNT_ID"} {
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
