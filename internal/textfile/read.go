package textfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// ErrTooLarge is wrapped by every error about a file or line that exceeds its size limit.
var ErrTooLarge = errors.New("larger than the limit")

// CheckSize returns an error that wraps [ErrTooLarge] if a file of size bytes exceeds limit.
func CheckSize(size, limit int64) error {
	if size <= limit {
		return nil
	}
	return fmt.Errorf("the file is %w of %s: check that it is the right file, or shorten it",
		ErrTooLarge, formatSize(limit))
}

func formatSize(n int64) string {
	units := []string{"bytes", "KiB", "MiB", "GiB"}
	for len(units) > 1 && n >= 1024 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return fmt.Sprintf("%d %s", n, units[0])
}

// ReadFile returns the undecoded content of a file of at most limit bytes. See [Open].
func ReadFile[F fs.File](open func(string) (F, error), path string, limit int64) ([]byte, error) {
	f, err := Open(open, path, limit)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(f)
	if err != nil {
		return nil, err
	}
	return b, nil
}

// Open opens a file of at most limit bytes. It rejects a larger regular file without reading it.
// For a pipe, a device or a growing file, Read fails at the first byte beyond the limit.
//
// The caller supplies open, usually os.Open, because keyengine must not import os.
func Open[F fs.File](open func(string) (F, error), path string, limit int64) (io.ReadCloser, error) {
	f, err := open(path)
	if err != nil {
		return nil, err
	}
	l := &limitedFile{File: f, path: path, limit: limit}
	info, err := f.Stat()
	if err == nil && info.Mode().IsRegular() {
		err = l.check(info.Size())
	}
	if err != nil {
		_ = f.Close()
		return nil, err
	}
	return l, nil
}

// limitedFile differs from io.LimitedReader in that it fails instead of truncating the file.
type limitedFile struct {
	fs.File
	path        string
	read, limit int64
}

func (l *limitedFile) Read(p []byte) (int, error) {
	if err := l.check(l.read); err != nil {
		return 0, err
	}
	n, err := l.File.Read(p[:min(int64(len(p)), l.limit-l.read+1)])
	l.read += int64(n)
	if err := l.check(l.read); err != nil {
		return n - 1, err
	}
	return n, err
}

func (l *limitedFile) check(size int64) error {
	if err := CheckSize(size, l.limit); err != nil {
		return &fs.PathError{Op: "read", Path: l.path, Err: err}
	}
	return nil
}
