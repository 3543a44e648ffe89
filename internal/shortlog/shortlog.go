// Package shortlog marks a cluster whose nodes keep only a few Raft entries, so that a node which has been away for a
// few seconds needs a snapshot. Only the temporary clusters of `meridian chaos` have the mark.
//
// The mark is a file in the data directory. Unlike an environment variable, it reaches every node whoever starts
// it, and no other cluster. Unlike a field of cluster.json, it is no setting that backups and later releases must keep.
package shortlog

import (
	"os"
	"path/filepath"
	"strconv"
)

const fileName = "short-raft-log"

// Mark sets how many entries the nodes of the cluster in dir keep after a snapshot. They read it when they start.
func Mark(dir string, entries uint64) error {
	return os.WriteFile(filepath.Join(dir, fileName), strconv.AppendUint(nil, entries, 10), 0o600)
}

// Entries returns the number that was given to [Mark]. ok is false if the cluster in dir has no valid mark.
func Entries(dir string) (entries uint64, ok bool) {
	text, err := os.ReadFile(filepath.Join(dir, fileName))
	if err != nil {
		return 0, false
	}
	entries, err = strconv.ParseUint(string(text), 10, 32)
	return entries, err == nil
}
