package keyring

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Bounds of the files. A ring has 41 bytes for each material at the most, and far fewer where most of them live.
const (
	maxRootBytes     = 1 << 16
	maxKeystoreBytes = 1 << 30
)

// readSecretFile reads a file that only its owner may read. A concurrent Save zeroes the root key
// that it replaces, so the read starts over if the file lost its name meanwhile.
func readSecretFile(path string, most int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if mode := info.Mode(); !mode.IsRegular() || mode.Perm()&0o077 != 0 {
		return nil, fmt.Errorf("%s has mode %v, which lets others in; it must be a file of mode 0600", path, mode)
	}
	b, err := io.ReadAll(io.LimitReader(f, most+1))
	if err != nil {
		return nil, err
	}
	if int64(len(b)) > most {
		return nil, fmt.Errorf("%s is too long", path)
	}
	if now, err := os.Stat(path); err == nil && !os.SameFile(info, now) {
		clear(b)
		return readSecretFile(path, most)
	}
	return b, nil
}

// replaceFile puts a file of mode 0600 with this data at path. After a crash there is the old file
// or the new one.
func replaceFile(path string, data []byte, onWrite func(doing string)) error {
	return placeFile(path, data, func(from, to string) error {
		if onWrite != nil {
			onWrite("save " + filepath.Base(path))
		}
		return os.Rename(from, to)
	})
}

// createFile does the same where there is no file yet, and fails where there is one.
func createFile(path string, data []byte) error {
	return placeFile(path, data, os.Link)
}

// placeFile writes a temporary file beside path, has it on the disk, gives it its name with place,
// and has that on the disk too.
func placeFile(path string, data []byte, place func(from, to string) error) (err error) {
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, partPrefix(path)+"*") // of mode 0600
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, eraseFile(f.Name())) }()
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := place(f.Name(), path); err != nil {
		return err
	}
	return syncDir(dir)
}

// partPrefix starts the name of every temporary file of path.
func partPrefix(path string) string { return filepath.Base(path) + ".tmp-" }

// eraseParts erases the temporary files of path that a killed process left. Each holds a secret, so
// one failure does not spare the others.
func eraseParts(path string) error {
	dir := filepath.Dir(path)
	left, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range left {
		if strings.HasPrefix(entry.Name(), partPrefix(path)) {
			err = errors.Join(err, eraseFile(filepath.Join(dir, entry.Name())))
		}
	}
	return err
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// overwrite clears the bytes of a file that has lost its name. It leaves a file that still has another name: that is a
// copy, made on purpose. No program reaches what the medium itself keeps of the bytes.
func overwrite(f *os.File) error {
	info, err := f.Stat()
	if err != nil || links(info) > 0 {
		return err
	}
	if _, err := f.WriteAt(make([]byte, info.Size()), 0); err != nil {
		return err
	}
	return f.Sync()
}

func links(info fs.FileInfo) uint64 {
	if s, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(s.Nlink)
	}
	return 0
}

// eraseFile removes a file and overwrites it. One that is not there is no error.
func eraseFile(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err = os.Remove(path); err == nil {
		err = overwrite(f)
	}
	return errors.Join(err, f.Close())
}
