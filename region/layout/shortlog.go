package layout

import (
	"os"
	"path/filepath"
	"strconv"
)

// This file marks a cluster whose nodes keep only a few Raft entries, so that a node which has been away for a few
// seconds needs a snapshot. Only the temporary clusters of `meridian chaos` have the mark.
//
// The mark is a file in the data directory. Unlike an environment variable, it reaches every node whoever starts it,
// and no other cluster. Unlike a field of cluster.json, it is no setting that backups and later releases must keep.

const shortLogFile = "short-raft-log"

// MarkShortLog sets how many entries the nodes of the cluster in dir keep after a snapshot. They read it when they
// start.
func MarkShortLog(dir string, entries uint64) error {
	return os.WriteFile(filepath.Join(dir, shortLogFile), strconv.AppendUint(nil, entries, 10), 0o600)
}

// ShortLogEntries returns the number that was given to [MarkShortLog]. ok is false if the cluster in dir has no valid
// mark.
func ShortLogEntries(dir string) (entries uint64, ok bool) {
	text, err := os.ReadFile(filepath.Join(dir, shortLogFile))
	if err != nil {
		return 0, false
	}
	entries, err = strconv.ParseUint(string(text), 10, 32)
	return entries, err == nil
}
