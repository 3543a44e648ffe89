// Package dropin lets Meridian replace LocalStack, floci, MiniStack or local-kms in existing setups. It
// implements their health endpoints, init script directories and environment variables.
//
//	s := dropin.NewStages(dropin.InitDir, log)
//	config.Also = dropin.Routes(s, version, reset) // serves /_localstack/...
//	s.Run(ctx, dropin.Ready, env)
//	settings := dropin.FromEnvironment(os.Getenv)
//
// Names and formats follow those emulators' documentation. Where they disagree, LocalStack's and local-kms's apply.
package dropin

import (
	"cmp"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/arn"
)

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
	Ignored    []string // variables that are unsupported or overridden, or have an unusable value
	// ExtraPort is a second port on which to serve all Regions, or 0.
	ExtraPort int
}

// seedFile is the default path in local-kms's container image.
const seedFile = "/init/seed.yaml"

// FromEnvironment reads the other emulators' environment variables through env. It translates them to
// Meridian's settings, and lists in s.Ignored those that are set but unsupported or unusable. To find
// the unsupported variables of floci and MiniStack, it also tries the names in the process's environment.
func FromEnvironment(env func(string) string) Settings {
	return settings(env, dataDirectory(env, "/", false))
}

// settings implements FromEnvironment for a server with the data directory data.
func settings(env func(string) string, data string) (s Settings) {
	s.Listen = s.listenAddress(env)
	s.Data = data
	s.LogLevel = logLevel(env)
	s.SeedFile = s.firstValid(env, exists, "KMS_SEED_PATH", "SEED_PATH")
	if firstSet(env, "KMS_SEED_PATH", "SEED_PATH") == "" && exists(seedFile) {
		s.SeedFile = seedFile // local-kms's default path
	}
	s.Account = s.firstValid(env, arn.ValidAccount, accountVariables()...)
	// local-kms's variables set the Region of both seed file keys and clients. The others affect only clients.
	s.SeedRegion = s.firstValid(env, arn.ValidRegion, "KMS_REGION", "REGION")
	clientRegion := s.firstValid(env, arn.ValidRegion,
		"AWS_REGION", "AWS_DEFAULT_REGION", "DEFAULT_REGION", "FLOCI_DEFAULT_REGION", "MINISTACK_REGION")
	s.Region = cmp.Or(s.SeedRegion, clientRegion)
	hostAndPort := firstSet(env,
		"LOCALSTACK_HOST", "HOSTNAME_EXTERNAL", "LOCALSTACK_HOSTNAME", "FLOCI_HOSTNAME", "MINISTACK_HOST")
	s.Host, _, _ = strings.Cut(hostAndPort, ":")
	unsupported := []string{
		"USE_SSL", "CUSTOM_SSL_CERT_PATH", "EXTRA_CORS_ALLOWED_ORIGINS", "DISABLE_CORS_CHECKS", "INIT_SCRIPTS_PATH",
	}
	for _, name := range unsupported {
		if env(name) != "" {
			s.Ignored = append(s.Ignored, name)
		}
	}
	s.ignoreUnusedDirectories(env)
	s.ignoreUnfollowed(env)
	return s
}

// inEffect returns the values that the variables of floci and MiniStack have if they agree with s.
func (s *Settings) inEffect() map[string]string {
	_, port, _ := net.SplitHostPort(s.Listen)
	return map[string]string{
		"FLOCI_PORT":               port,
		"FLOCI_DEFAULT_REGION":     s.Region,
		"FLOCI_DEFAULT_ACCOUNT_ID": s.Account,
		"FLOCI_HOSTNAME":           s.Host,
		"GATEWAY_PORT":             port,
		"MINISTACK_REGION":         s.Region,
		"MINISTACK_ACCOUNT_ID":     s.Account,
		"MINISTACK_HOST":           s.Host,
	}
}

// ignoreUnfollowed adds to s.Ignored each variable of floci and MiniStack whose value is not the one in effect,
// because it is unsupported or another variable overrides it.
func (s *Settings) ignoreUnfollowed(env func(string) string) {
	inEffect := s.inEffect()
	for _, name := range slices.Concat(withPrefix(env, "FLOCI_"), miniStackVariables(env)) {
		followed := env(name) == inEffect[name] || s.followsStorage(env, name)
		if !followed && !slices.Contains(s.Ignored, name) {
			s.Ignored = append(s.Ignored, name)
		}
	}
}

// miniStackVariables returns the names of MiniStack's variables that are set. Those without its prefix may be
// another program's, so they count only beside one that has it.
func miniStackVariables(env func(string) string) []string {
	names := withPrefix(env, "MINISTACK_")
	if len(names) > 0 {
		names = append(names, "GATEWAY_PORT")
	}
	return slices.DeleteFunc(names, func(name string) bool { return env(name) == "" })
}

// withPrefix returns the sorted names of the variables that have the prefix and a value in env. env cannot list
// them, so it tries the supported names and those of the process's environment.
func withPrefix(env func(string) string, prefix string) (names []string) {
	for _, variable := range slices.AppendSeq(os.Environ(), maps.Keys(new(Settings).inEffect())) {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, prefix) && env(name) != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// listenAddress returns the host:port that the other emulator would listen on, or "" if no variable sets it.
func (s *Settings) listenAddress(env func(string) string) string {
	address, _, _ := strings.Cut(env("GATEWAY_LISTEN"), ",") // the first of a list
	if strings.Contains(address, ":") {
		return address
	}
	if address != "" {
		return address + ":4566" // LocalStack's default port
	}
	// Kubernetes sets NAME_PORT to a URL for each Service, such as one named floci.
	port := cmp.Or(firstSet(env, "EDGE_PORT", "PORT"), s.firstValid(env, isPort, "FLOCI_PORT"))
	if port == "" && len(miniStackVariables(env)) > 0 {
		port = s.firstValid(env, isPort, "GATEWAY_PORT")
	}
	if port == "" {
		return ""
	}
	return "0.0.0.0:" + port
}

func isPort(text string) bool {
	_, err := strconv.ParseUint(text, 10, 16)
	return err == nil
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
// [CheckAccount] and [CheckSeedFile] say which of those are errors.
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
