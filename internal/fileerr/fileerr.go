// Package fileerr separates the errors that prevent access to a file from those that show it to be missing or
// damaged. Only the second kind is a reason to give up data.
package fileerr

import (
	"errors"
	"io/fs"
	"slices"
	"strings"
	"syscall"
)

// ErrInaccessible marks an error that says nothing about the contents of the files.
var ErrInaccessible = errors.New("its files are not accessible")

// ErrNoMmap means that a file cannot be mapped into memory, whatever it contains.
var ErrNoMmap = errors.New("the file system cannot map files into memory")

// causes lists the common obstacles, each with the way to remove it.
var causes = []struct {
	errs   []error
	advice string
}{
	{[]error{syscall.ENOSPC, syscall.EDQUOT}, "the disk is full: make room"},
	{[]error{syscall.EMFILE, syscall.ENFILE}, "raise the limit on open files (`ulimit -n`)"},
	{[]error{ErrNoModes, ErrNoMmap}, "put the data directory on another file system, as with `--data ~/meridian-data`"},
	{
		[]error{fs.ErrPermission, syscall.EPERM},
		"check the data directory's owner, and repair its modes with `chmod -R u+rwX,go-rwx`",
	},
	{[]error{syscall.EWOULDBLOCK}, "stop the other process that uses the directory"},
	{[]error{syscall.ENOMEM}, "free some memory"},
	{[]error{syscall.EIO, syscall.EROFS, syscall.ESTALE}, "repair or remount the disk"},
}

// Inaccessible reports whether err comes from the machine, and not from what a file or directory contains.
func Inaccessible(err error) bool { return Advice(err) != "" }

// Advice returns what to do about err, or "" unless err is [Inaccessible].
func Advice(err error) string {
	if err == nil {
		return ""
	}
	// Pebble and hashicorp/raft keep only the text of some errors.
	caused := func(cause error) bool { return errors.Is(err, cause) || strings.Contains(err.Error(), cause.Error()) }
	for _, c := range causes {
		if slices.ContainsFunc(c.errs, caused) {
			return c.advice
		}
	}
	// ENOENT comes from a directory that could be searched. EINVAL follows from a corrupt offset or length.
	errno, isErrno := errors.AsType[syscall.Errno](err)
	fromMachine := isErrno && errno != syscall.ENOENT && errno != syscall.EINVAL
	if fromMachine || errors.Is(err, ErrInaccessible) {
		return "remove the cause"
	}
	return ""
}
