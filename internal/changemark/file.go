//go:build unix

package changemark

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"unsafe"
)

const (
	fileName = "faults.mark"
	fileSize = 8
)

// Map creates the mark in dir, and maps it for the rest of this process's lifetime. It is read-only, and not zero.
func Map(dir string) (*atomic.Uint64, error) {
	file, err := os.OpenFile(filepath.Join(dir, fileName), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if err := overwrite(file); err != nil {
		return nil, err
	}
	page, err := syscall.Mmap(int(file.Fd()), 0, fileSize, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return nil, &os.PathError{Op: "mmap", Path: file.Name(), Err: err}
	}
	return (*atomic.Uint64)(unsafe.Pointer(&page[0])), nil
}

// Touch changes the mark in dir, if there is one. Call it after the files have been written.
func Touch(dir string) error {
	file, err := os.OpenFile(filepath.Join(dir, fileName), os.O_WRONLY, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(overwrite(file), file.Close())
}

// overwrite stores a random value, so that concurrent writers need no lock.
func overwrite(file *os.File) error {
	_, err := file.WriteAt(binary.NativeEndian.AppendUint64(nil, rand.Uint64()|1), 0)
	return err
}
