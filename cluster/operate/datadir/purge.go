package datadir

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/region/layout"
)

// Entries that a new volume or a checked-out directory has without a user's doing.
const (
	lostAndFound = "lost+found" // fsck's, in the root of an ext4 file system
	gitKeep      = ".gitkeep"
	finderFile   = ".DS_Store" // macOS writes it when a directory is viewed
)

// isPlaceholder reports whether a directory counts as empty despite an entry of this name.
func isPlaceholder(name string) bool { return outlastsCluster(name) || name == finderFile }

// outlastsCluster reports whether an entry of a data directory must stay where it is.
func outlastsCluster(name string) bool { return name == lostAndFound || name == gitKeep }

// IsUnused reports whether d can be read, and holds no file of a cluster or a user.
func IsUnused(d layout.Dir) bool {
	entries, err := os.ReadDir(string(d))
	return err == nil && !slices.ContainsFunc(entries, func(e os.DirEntry) bool { return !isPlaceholder(e.Name()) })
}

// CheckIsCluster returns an error if d's cluster.json may be another program's. A cluster whose file is damaged, or
// from a newer release, is recognized by its nodes.
func CheckIsCluster(d layout.Dir) error {
	nodes, _ := fs.Glob(os.DirFS(string(d)), "*/[1-9]*/node.json") // fails only on a malformed pattern
	if slices.ContainsFunc(nodes, func(path string) bool { return isNodeFile(d, path) }) {
		return nil
	}
	if _, err := layout.ReadCluster(d); err != nil {
		const format = "%s may not be Meridian's, because it has no valid cluster.json or node.json: " +
			"not removed; check --data, or delete the directory yourself"
		return fmt.Errorf(format, d)
	}
	return nil
}

// isNodeFile reports whether the node.json at path, relative to d, names a cluster and the Region that it is in. Unlike
// [layout.ReadNode], it accepts every format.
func isNodeFile(d layout.Dir, path string) bool {
	text, err := os.ReadFile(filepath.Join(string(d), path))
	if err != nil {
		return false
	}
	var node layout.NodeFile
	if err := json.Unmarshal(text, &node); err != nil {
		return false
	}
	region, _, _ := strings.Cut(path, "/")
	return node.ClusterID != "" && node.Region == region
}

// Purge deletes Meridian's files in the data directory d, and returns the user's, relative to d. It deletes nothing
// if d is not a cluster's directory, or if something is mounted on what it would delete. d itself may be a mount point.
func Purge(d layout.Dir) (left []string, err error) {
	if err := CheckIsCluster(d); err != nil {
		return nil, err
	}
	own, users, err := clusterContents().split(string(d))
	if err != nil {
		return nil, err
	}
	for _, path := range own {
		if err := CheckRemovable(path); err != nil {
			return nil, err
		}
	}

	for _, path := range users {
		if name, _ := filepath.Rel(string(d), path); !outlastsCluster(name) {
			left = append(left, name)
		}
	}
	if len(left) > 0 { // what is left may be secret, such as the key rings of backups
		own = slices.DeleteFunc(own, isOwnIgnoreFile)
	}

	// cluster.json comes last, so that an interrupted purge can be retried.
	own = slices.DeleteFunc(own, func(path string) bool { return path == d.ClusterFile() })
	for _, path := range append(own, d.ClusterFile()) {
		if err := os.RemoveAll(path); err != nil {
			return nil, err
		}
	}
	return left, nil
}
