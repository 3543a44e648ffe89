package audit

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// openMarker names an empty file that exists while a log may have records that are not on disk.
const openMarker = "open"

// IsOpen reports whether the audit log in dir has been opened and not closed. If no process is writing the
// log, its last records may have been lost in a crash.
func IsOpen(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, openMarker))
	return err == nil
}

// Interrupted reports whether the process that wrote the log before this one crashed.
func (l *Log) Interrupted() bool { return l.interrupted }

// markOpen creates the marker. If it already exists, the previous process crashed and may have lost
// records, so markOpen writes an AuditLogInterrupted record instead.
func markOpen(c *Config, files *files) error {
	marker, err := os.OpenFile(filepath.Join(c.Dir, openMarker), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		return marker.Close()
	}
	if !errors.Is(err, fs.ErrExist) {
		return err
	}
	// The time of the previous record keeps the notice next to the gap when the logs of nodes are merged.
	at := cmp.Or(files.lastAt, time.Now().UnixMilli())
	r := newRecorder(c)
	r.end = files.chain()
	damage, err := files.describeDamage()
	notice := r.appendNotice(nil, "AuditLogInterrupted", at, damage)
	// The notice may exceed the size limit, because it must be in the file that it describes.
	if written := files.append(notice, r.end); !written {
		return errors.New("cannot record that the node crashed")
	}
	return err
}

// markClosed syncs the log and then removes the marker.
func (l *Log) markClosed() {
	err := l.Sync()
	if err == nil {
		err = os.Remove(filepath.Join(l.config.Dir, openMarker))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.config.Logger.Warn("cannot mark the audit log as complete", "dir", l.config.Dir, "err", err)
	}
}
