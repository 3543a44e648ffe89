package freshness

import (
	"bytes"
	"errors"
	"slices"

	"github.com/meridian-kms/meridian/region/layout"
)

// ErrReplaced ends a stream whose logs no longer exist. Neither its position nor what its reader has derived from
// it applies to the new logs, so the reader must start over. Only a reader that calls [Watch] gets this error: for the
// others, such as programs outside this module, package client starts over itself.
var ErrReplaced = errors.New("the cluster was reset or purged")

// StartOver is the notice of a reader that does so.
var StartOver = Notice{Kind: Restarted, Text: "warning: the cluster was reset or purged: starting over"}

// Replaced reports whether a reset, a purge or a restore lies between two versions of cluster.json. The last two
// change the cluster's ID. A reset discards the Regions' signing keys, whereas a recovery keeps the former ones.
func Replaced(before, after *layout.Cluster) bool {
	if before.ID != after.ID {
		return true
	}
	for _, old := range before.Regions {
		r, ok := after.Region(old.Name)
		isOldKey := func(key []byte) bool { return bytes.Equal(key, old.SigningKey) }
		if !ok || !slices.ContainsFunc(r.SigningKeys(), isOldKey) {
			return true
		}
	}
	return false
}
