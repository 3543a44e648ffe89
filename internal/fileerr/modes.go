package fileerr

import (
	"errors"
	"io/fs"
	"os"
)

// ErrNoModes means that no chmod can make a file private.
var ErrNoModes = errors.New("the file system does not keep file modes, so key files cannot be private")

// IgnoresModes reports whether a new file in dir stays accessible to other users after a chmod, as on WSL's Windows
// drives or on FAT. It returns false if it cannot tell.
func IgnoresModes(dir string) bool { return ignoresModes(dir, os.Chmod) }

func ignoresModes(dir string, chmod func(string, fs.FileMode) error) bool {
	probe, err := os.CreateTemp(dir, ".modes-*")
	if err != nil {
		return false
	}
	defer os.Remove(probe.Name())
	defer probe.Close()

	_ = chmod(probe.Name(), 0o600) // some of these file systems fail, and others report success
	info, err := probe.Stat()
	return err == nil && info.Mode().Perm()&0o077 != 0
}
