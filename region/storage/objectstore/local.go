package objectstore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"

	"github.com/meridian-kms/meridian/internal/fsync"
	"github.com/meridian-kms/meridian/internal/scratch"
)

// localDir is a Place in a local directory.
type localDir string

func (d localDir) String() string { return string(d) }

func (d localDir) path(name string) string { return filepath.Join(string(d), name) }

// Put implements [Place]. It stores r as a new file, atomically and durably, or returns fs.ErrExist if
// the name is taken.
func (d localDir) Put(ctx context.Context, name string, r io.Reader) error {
	if err := check(name); err != nil {
		return err
	}
	if _, err := os.Lstat(d.path(name)); err == nil {
		return &fs.PathError{Op: "store", Path: d.path(name), Err: fs.ErrExist}
	}
	if err := fsync.MkdirAll(string(d), 0o700); err != nil {
		return err
	}
	temp, err := scratch.File(string(d), ".part-")
	if err != nil {
		return err
	}
	defer temp.Close()
	defer os.Remove(temp.Name()) // on success, the file remains under its final hard link
	_, err = io.Copy(temp, r)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	if err := temp.Sync(); err != nil {
		return err
	}
	if err := os.Link(temp.Name(), d.path(name)); err != nil { // unlike rename, link fails if the target exists
		return err
	}
	return fsync.Dir(string(d))
}

func (d localDir) Get(_ context.Context, name string) (io.ReadCloser, error) {
	if err := check(name); err != nil {
		return nil, err
	}
	return os.Open(d.path(name))
}

func (d localDir) List(ctx context.Context, after string) iter.Seq2[File, error] {
	return func(yield func(File, error) bool) {
		entries, err := os.ReadDir(string(d)) // sorted by name
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			yield(File{}, err)
			return
		}
		for _, e := range entries {
			if e.Name() <= after || strings.HasPrefix(e.Name(), ".") {
				continue
			}
			info, err := os.Stat(d.path(e.Name()))
			if errors.Is(err, fs.ErrNotExist) || (err == nil && !info.Mode().IsRegular()) {
				continue // deleted concurrently, or not a regular file
			}
			if err = errors.Join(err, ctx.Err()); err != nil {
				yield(File{}, err)
				return
			}
			if !yield(File{Name: e.Name(), Bytes: info.Size(), Time: info.ModTime()}, nil) {
				return
			}
		}
	}
}

func (d localDir) Delete(_ context.Context, name string) error {
	if err := check(name); err != nil {
		return err
	}
	if err := os.Remove(d.path(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
