package audit

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// openMarker names a file that exists while a log may have records that are not on disk. It holds the number
// of the last record that was on disk when the log was opened.
const openMarker = "open"

// IsOpen reports whether the audit log in dir has been opened and not closed. If no process is writing the
// log, its last records may have been lost in a crash.
func IsOpen(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, openMarker))
	return err == nil
}

// Interrupted reports whether the process that wrote the log before this one crashed.
func (l *Log) Interrupted() bool { return l.interrupted }

// syncedAtOpen returns the record number in dir's marker. It returns 0 if that is unknown, because an older
// release wrote the marker or a power loss emptied it.
func syncedAtOpen(dir string) uint64 {
	text, _ := os.ReadFile(filepath.Join(dir, openMarker))
	number, _ := strconv.ParseUint(string(text), 10, 64)
	return number
}

// markOpen writes the marker. If it already exists, the previous process crashed and may have lost
// records, so markOpen first writes an AuditLogInterrupted record.
func markOpen(c *Config, files *files) error {
	if IsOpen(c.Dir) {
		if err := recordCrash(c, files); err != nil {
			return err
		}
	}
	synced := strconv.FormatUint(files.end.number, 10)
	return os.WriteFile(filepath.Join(c.Dir, openMarker), []byte(synced), 0o600)
}

// recordCrash appends an AuditLogInterrupted record, and syncs it with whatever the crashed process wrote.
func recordCrash(c *Config, files *files) error {
	// The time of the previous record keeps the notice next to the gap when the logs of nodes are merged.
	at := cmp.Or(files.lastAt, time.Now().UnixMilli())
	r := newRecorder(c)
	r.end = files.chain()
	damage, err := files.describeDamage(syncedAtOpen(c.Dir))
	notice := r.appendNotice(nil, "AuditLogInterrupted", at, damage)
	// The notice may exceed the size limit, because it must be in the file that it describes.
	if written := files.append(notice, r.end); !written {
		return errors.New("cannot record that the node crashed")
	}
	return errors.Join(err, files.file.Sync())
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
