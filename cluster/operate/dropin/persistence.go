package dropin

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
)

// Where floci's image and MiniStack keep their data by default.
const (
	flociWorkDir      = "/app"
	flociData         = "data"
	miniStackStateDir = "/tmp/ministack-state"
)

// dataDirectory returns a subdirectory of the other emulator's data directory, so as to avoid its files. It
// returns "" if no variable asks for persistence.
func dataDirectory(env func(string) string) string {
	var dir string
	switch {
	case anySet(env, "KMS_DATA_PATH", "DATA_PATH"):
		dir = firstSet(env, "KMS_DATA_PATH", "DATA_PATH")
	case isTrue(firstSet(env, "PERSISTENCE", "LOCALSTACK_PERSISTENCE")):
		dir = dataDir
	case flociDataDir(env) != "":
		dir = flociDataDir(env)
	case isTrue(env("PERSIST_STATE")):
		dir = cmp.Or(env("STATE_DIR"), miniStackStateDir)
	default:
		return ""
	}
	return filepath.Join(dir, "meridian")
}

// flociDataDir returns the directory in which floci would store its keys, or "" if it would keep them in memory.
func flociDataDir(env func(string) string) string {
	mode := firstSet(env, "FLOCI_STORAGE_SERVICES_KMS_MODE", "FLOCI_STORAGE_MODE")
	if mode == "" || strings.EqualFold(mode, "memory") {
		return ""
	}
	dir := cmp.Or(env("FLOCI_STORAGE_PERSISTENT_PATH"), flociData)
	if !filepath.IsAbs(dir) && anySet(env, "MERIDIAN_IN_IMAGE") {
		return filepath.Join(flociWorkDir, dir)
	}
	return dir
}

// followsStorage reports whether name is one of the variables of floci's storage, and s does what they ask for.
func (s *Settings) followsStorage(env func(string) string, name string) bool {
	storage := []string{"FLOCI_STORAGE_MODE", "FLOCI_STORAGE_SERVICES_KMS_MODE", "FLOCI_STORAGE_PERSISTENT_PATH"}
	var want string
	if dir := flociDataDir(env); dir != "" {
		want = filepath.Join(dir, "meridian")
	}
	return slices.Contains(storage, name) && s.Data == want
}
