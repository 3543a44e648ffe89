package statedb

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/meridian-kms/meridian/keyengine/format"
)

// stateDir is the node's state/ directory. It holds Pebble databases (generations) and a CURRENT
// file that names the active one.
type stateDir struct {
	fs   vfs.FS
	root string
}

const (
	currentFile   = "CURRENT"
	currentMagic  = "meridian-state"
	generationTag = "gen-"
	maxCurrent    = 256 // size limit of the CURRENT file in bytes
	currentFormat = 1
)

func (d stateDir) path(name string) string { return d.fs.PathJoin(d.root, name) }

// prepare creates the directory and syncs its parent so that it survives a power loss.
func (d stateDir) prepare() error {
	if err := d.fs.MkdirAll(d.root, 0o700); err != nil {
		return fmt.Errorf("create state directory: %w", err)
	}
	return d.syncDir(d.fs.PathDir(d.root))
}

func (d stateDir) syncDir(path string) error {
	f, err := d.fs.OpenDir(path)
	if err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("sync directory: %w", err)
	}
	return nil
}

// current returns the name of the active database directory, or "" if CURRENT does not exist.
func (d stateDir) current() (string, error) {
	f, err := d.fs.Open(d.path(currentFile))
	if errors.Is(err, os.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read %s: %w", currentFile, err)
	}
	b, err := io.ReadAll(io.LimitReader(f, maxCurrent))
	if err := errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("read %s: %w", currentFile, err)
	}
	return parseCurrent(string(b))
}

// parseCurrent parses a CURRENT file, which has the form "meridian-state <format> <generation>\n".
func parseCurrent(text string) (string, error) {
	var (
		magic, name string
		found       int
	)
	if _, err := fmt.Sscanf(text, "%s %d %s\n", &magic, &found, &name); err != nil || magic != currentMagic {
		return "", fmt.Errorf("%s is %w", currentFile, ErrDamaged)
	}
	if err := format.Check(currentFile, found, currentFormat); err != nil {
		return "", err
	}
	if _, ok := generationNumber(name); !ok {
		return "", fmt.Errorf("%s is %w", currentFile, ErrDamaged)
	}
	return name, nil
}

// setCurrent atomically and durably points the CURRENT file at the named database directory.
func (d stateDir) setCurrent(name string) error {
	temporary := d.path(currentFile + ".new")
	f, err := d.fs.Create(temporary, vfs.WriteCategoryUnspecified)
	if err != nil {
		return fmt.Errorf("write %s: %w", currentFile, err)
	}
	_, err = fmt.Fprintf(f, "%s %d %s\n", currentMagic, currentFormat, name)
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", currentFile, err)
	}
	if err := d.fs.Rename(temporary, d.path(currentFile)); err != nil {
		return fmt.Errorf("write %s: %w", currentFile, err)
	}
	return d.syncDir(d.root)
}

// generations returns the names of the database directories, oldest first.
func (d stateDir) generations() ([]string, error) {
	names, err := d.fs.List(d.root)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("list state directory: %w", err)
	}
	slices.Sort(names)
	return slices.DeleteFunc(names, func(name string) bool {
		_, ok := generationNumber(name)
		return !ok
	}), nil
}

// next returns a name for a new database directory, numbered after all existing ones.
func (d stateDir) next() (string, error) {
	names, err := d.generations()
	if err != nil {
		return "", err
	}
	var last uint64
	for _, name := range names {
		n, _ := generationNumber(name)
		last = max(last, n)
	}
	return fmt.Sprintf("%s%06d", generationTag, last+1), nil
}

// removeAllExcept deletes every database directory except keep.
func (d stateDir) removeAllExcept(keep string) error {
	names, err := d.generations()
	for _, name := range names {
		if name != keep {
			err = errors.Join(err, d.fs.RemoveAll(d.path(name)))
		}
	}
	return err
}

func generationNumber(name string) (uint64, bool) {
	digits, ok := strings.CutPrefix(name, generationTag)
	n, err := strconv.ParseUint(digits, 10, 32)
	return n, ok && err == nil
}
