package dropin

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
)

// The defaults of local-kms's container image, and LocalStack's port.
const (
	localKMSPort    = 8080
	localKMSRegion  = "eu-west-2"
	localKMSAccount = "111122223333"
	localStackPort  = 4566
)

// FullFromEnvironment is like [FromEnvironment], but also applies the defaults of the other emulators'
// container images. These change ports, ARNs and storage.
func FullFromEnvironment(env func(string) string) Settings { return fullSettings(env, "/") }

// fullSettings implements FullFromEnvironment for the file system at root.
func fullSettings(env func(string) string, root string) Settings {
	s := settings(env, dataDirectory(env, root, true))

	port, extra := localStackPort, localKMSPort
	if isLocalKMS(env, root) {
		port, extra = extra, port
		s.SeedRegion = cmp.Or(s.SeedRegion, localKMSRegion)
		s.Region = s.SeedRegion
		s.Account = cmp.Or(s.Account, localKMSAccount)
		s.ignoreUnfollowed(env) // the Region has changed
	}
	if s.Listen == "" {
		s.Listen = "0.0.0.0:" + strconv.Itoa(port)
		s.ExtraPort = extra
	}
	return s
}

// ownSeedFormat matches a seed file in Meridian's format, as YAML or JSON. local-kms's field is "Keys".
var ownSeedFormat = regexp.MustCompile(`(?m)^keys:|"keys"\s*:`)

// isLocalKMS reports whether the container was set up for local-kms.
func isLocalKMS(env func(string) string, root string) bool {
	if anySet(env, "KMS_PROVIDER") { // LocalStack once ran local-kms inside, and passed its variables on
		return false
	}
	if anySet(env, "KMS_REGION", "KMS_ACCOUNT_ID", "KMS_SEED_PATH", "KMS_DATA_PATH") {
		return true
	}
	seed, err := os.ReadFile(cmp.Or(env("SEED_PATH"), filepath.Join(root, seedFile)))
	if err == nil && !ownSeedFormat.Match(seed) {
		return true
	}
	// The other emulators' set-ups also mount /data, for state or for files that their scripts upload.
	return !isOtherEmulator(env, root) && exists(filepath.Join(root, localKMSData))
}

// MayReplaceLocalKMS reports whether the set-up is for local-kms, or for no emulator in particular. Many test
// fixtures start local-kms without any setting.
func MayReplaceLocalKMS(env func(string) string) bool {
	return isLocalKMS(env, "/") || !isOtherEmulator(env, "/")
}

// isOtherEmulator reports whether the container has a setting of LocalStack, floci or MiniStack.
func isOtherEmulator(env func(string) string, root string) bool {
	isLocalStack := anySet(env, "SERVICES", "DATA_DIR", "PERSISTENCE", "GATEWAY_LISTEN", "EDGE_PORT",
		"LOCALSTACK_HOST") ||
		exists(filepath.Join(root, InitDir)) || exists(filepath.Join(root, oldInitDir))
	isFloci := len(withPrefix(env, "FLOCI_")) > 0 || exists(filepath.Join(root, flociInitDir))
	isMiniStack := len(miniStackVariables(env)) > 0 || anySet(env, "PERSIST_STATE")
	return isLocalStack || isFloci || isMiniStack
}

func anySet(env func(string) string, names ...string) bool { return firstSet(env, names...) != "" }
