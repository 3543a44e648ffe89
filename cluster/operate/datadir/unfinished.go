package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/region/layout"
)

func unfinishedMark(d layout.Dir) string { return filepath.Join(string(d), "unfinished.mark") }

// MarkUnfinished records that the init scripts of the new cluster in d have yet to succeed.
func MarkUnfinished(d layout.Dir) error { return layout.WriteText(unfinishedMark(d), nil, 0o600) }

// IsUnfinished reports whether d has the mark of [MarkUnfinished].
func IsUnfinished(d layout.Dir) bool { return Exists(unfinishedMark(d)) }

// MarkFinished removes the mark of [MarkUnfinished], if d has it.
func MarkFinished(d layout.Dir) error {
	err := os.Remove(unfinishedMark(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return fsync.Dir(string(d))
}
