package dropin

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/layout"
)

// Where the other emulators' container images keep their data by default.
const (
	localStackData = "/var/lib/localstack"
	flociWorkDir   = "/app"
	flociData      = "/app/data"
	miniStackData  = "/tmp/ministack-state"
	localKMSData   = "/data"
)

// subdirectory holds Meridian's data within another emulator's directory, so as to avoid that emulator's files.
const subdirectory = "meridian"

// dataDirectory returns Meridian's data directory in the file system at root, or "" if nothing asks for
// persistence. full stands for --full-drop-in.
//
// The emulators accept each other's variables, but each has its own directory. A variable therefore does not
// show where the user has mounted a volume. Of the directories that the set-up can mean, the first that holds a
// cluster is chosen, else the first on a volume, else the first.
func dataDirectory(env func(string) string, root string, full bool) string {
	if dir := firstSet(env, "KMS_DATA_PATH", "DATA_PATH"); dir != "" {
		return filepath.Join(dir, subdirectory)
	}
	var mounted volumes
	if inImage(env) {
		mounted = readVolumes(root)
	}
	dirs := requestedDirectories(env, mounted)
	// local-kms needs no variable. The minimal image always has its directory, so there only a volume counts.
	hasLocalKMSData := slices.Contains(mounted, localKMSData) || (full && exists(filepath.Join(root, localKMSData)))
	if hasLocalKMSData && isLocalKMS(env, root) {
		dirs = append(dirs, localKMSData)
	}
	if len(dirs) == 0 {
		return ""
	}

	if anySet(env, "FLOCI_STORAGE_PERSISTENT_PATH") {
		dirs = append(dirs, flociDirectory(env))
	}
	for _, dir := range []string{localStackData, flociData, miniStackData} {
		if slices.Contains(mounted, dir) {
			dirs = append(dirs, dir)
		}
	}
	// Set-ups also mount /data for their scripts' files, so it counts only if it has a cluster already.
	if slices.Contains(mounted, localKMSData) && holdsCluster(root, localKMSData) {
		dirs = append(dirs, localKMSData)
	}

	chosen := slices.IndexFunc(dirs, func(dir string) bool { return holdsCluster(root, dir) })
	if chosen < 0 {
		chosen = max(slices.IndexFunc(dirs, mounted.contain), 0)
	}
	return filepath.Join(dirs[chosen], subdirectory)
}

// requestedDirectories returns, for each variable that asks for persistence, the directory of its own emulator.
func requestedDirectories(env func(string) string, mounted volumes) (dirs []string) {
	if isTrue(firstSet(env, "PERSISTENCE", "LOCALSTACK_PERSISTENCE")) {
		dirs = append(dirs, localStackData)
	}
	if flociPersists(env) {
		dirs = append(dirs, flociDirectory(env))
	}
	if isTrue(env("PERSIST_STATE")) {
		dirs = append(dirs, cmp.Or(env("STATE_DIR"), miniStackData))
	}
	// LocalStack has ignored DATA_DIR since 2.0, so many set-ups that have it expect to start empty.
	if dir := env("DATA_DIR"); mounted.contain(dir) {
		dirs = append(dirs, dir)
	}
	return dirs
}

// flociPersists reports whether floci's storage mode asks to keep the keys.
func flociPersists(env func(string) string) bool {
	mode := firstSet(env, "FLOCI_STORAGE_SERVICES_KMS_MODE", "FLOCI_STORAGE_MODE")
	return mode != "" && !strings.EqualFold(mode, "memory")
}

// flociDirectory returns the directory in which floci would store its keys.
func flociDirectory(env func(string) string) string {
	dir := cmp.Or(env("FLOCI_STORAGE_PERSISTENT_PATH"), "data")
	if !filepath.IsAbs(dir) && inImage(env) {
		return filepath.Join(flociWorkDir, dir)
	}
	return dir
}

func inImage(env func(string) string) bool { return anySet(env, "MERIDIAN_IN_IMAGE") }

func holdsCluster(root, dir string) bool {
	if filepath.IsAbs(dir) {
		dir = filepath.Join(root, dir)
	}
	return exists(layout.Dir(filepath.Join(dir, subdirectory)).ClusterFile())
}

// volumes lists the mount points of a container that can keep data when it is re-created.
type volumes []string

// readVolumes returns the writable mount points, except / and /tmp, which is a tmpfs in a read-only container.
func readVolumes(root string) (mounted volumes) {
	text, _ := os.ReadFile(filepath.Join(root, "/proc/self/mountinfo")) // without /proc, no volume is known
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line) // see proc_pid_mountinfo(5)
		if len(fields) < 6 {
			continue
		}
		dir := strings.ReplaceAll(fields[4], `\040`, " ")
		if strings.HasPrefix(fields[5], "rw") && dir != "/" && dir != "/tmp" {
			mounted = append(mounted, dir)
		}
	}
	return mounted
}

// contain reports whether dir is one of the volumes, or is inside one.
func (v volumes) contain(dir string) bool {
	return slices.ContainsFunc(v, func(mount string) bool {
		return strings.HasPrefix(filepath.Clean(dir)+"/", mount+"/")
	})
}

// storesIn reports whether the data is in the other emulator's directory dir.
func (s *Settings) storesIn(dir string) bool { return s.Data == filepath.Join(dir, subdirectory) }

// followsStorage reports whether name is a floci storage variable whose value s honors.
func (s *Settings) followsStorage(env func(string) string, name string) bool {
	switch name {
	case "FLOCI_STORAGE_MODE", "FLOCI_STORAGE_SERVICES_KMS_MODE":
		return flociPersists(env) == (s.Data != "")
	case "FLOCI_STORAGE_PERSISTENT_PATH":
		return s.Data == "" || s.storesIn(flociDirectory(env))
	}
	return false
}

// ignoreUnusedDirectories adds LocalStack's and MiniStack's variables to s.Ignored if the data is not where they say.
func (s *Settings) ignoreUnusedDirectories(env func(string) string) {
	names := []string{"DATA_DIR"}
	if isTrue(env("PERSIST_STATE")) {
		names = append(names, "STATE_DIR")
	}
	for _, name := range names {
		if dir := env(name); dir != "" && !s.storesIn(dir) {
			s.Ignored = append(s.Ignored, name)
		}
	}
}
