// Package knownfile updates the --known file of `meridian explore` or `meridian compare`, which the user edits too.
//
// Each entry of such a file is a line that starts with an ID. Blank lines and lines that start with # are comments.
package knownfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/textfile"
	"github.com/meridian-kms/meridian/region/layout"
)

// Update gives the file at path exactly the entries of updated, and keeps its comments and order. It replaces the file
// atomically, follows symbolic links and keeps the file's mode.
func Update(path, updated string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && !info.Mode().IsRegular()) {
		return os.WriteFile(path, []byte(updated), 0o666) // a new file or a device: nothing to lose
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return err
	}
	stored, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	old, err := textfile.Decode(stored)
	if err != nil {
		return err
	}
	return layout.WriteText(path, []byte(merge(old, updated)), info.Mode().Perm())
}

func merge(old, updated string) string {
	if strings.TrimSpace(old) == "" {
		return updated
	}
	entries := map[string]string{} // by ID
	for line := range strings.Lines(updated) {
		entries[idOf(line)] = line
	}

	var b strings.Builder
	written := map[string]bool{}
	for line := range strings.Lines(strings.TrimSuffix(old, "\n") + "\n") {
		id := idOf(line)
		switch {
		case id == "", slices.Equal(strings.Fields(line), strings.Fields(entries[id])):
			b.WriteString(line)
		case !written[id]:
			b.WriteString(entries[id]) // empty if the entry is gone
		}
		written[id] = true
	}
	for line := range strings.Lines(updated) {
		if id := idOf(line); id != "" && !written[id] {
			b.WriteString(line)
		}
	}
	return b.String()
}

// idOf returns the ID of an entry, or "" for a comment.
func idOf(line string) string {
	fields := strings.Fields(line)
	if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
		return ""
	}
	return fields[0]
}
