// Package fsync makes changes to the file system durable.
package fsync

import (
	"errors"
	"os"
)

// Dir makes the entries of a directory durable. Until then, a power loss can undo the creation or renaming of a file
// in it, even of one that was synced itself.
func Dir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
