package fileerr

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

func TestAdvice(t *testing.T) {
	open := func(errno syscall.Errno) error { return &fs.PathError{Op: "open", Path: "raft.db", Err: errno} }
	for _, tc := range []struct {
		err  error
		want string // a part of the remedy; empty if the error is evidence of damage
	}{
		{nil, ""},
		{io.ErrUnexpectedEOF, ""},
		{open(syscall.ENOENT), ""},
		{open(syscall.EINVAL), ""},
		{open(syscall.EACCES), "chmod"},
		{open(syscall.ELOOP), "remove the cause"},
		{fmt.Errorf("%w: locked", ErrInaccessible), "remove the cause"},
		{errors.New("L0: 000004: " + open(syscall.EMFILE).Error()), "ulimit"},
		{errors.Join(open(syscall.ENOENT), open(syscall.EIO)), "disk"},
	} {
		if got := Advice(tc.err); !strings.Contains(got, tc.want) || Inaccessible(tc.err) != (tc.want != "") {
			t.Errorf("%v: got the remedy %q, want %q", tc.err, got, tc.want)
		}
	}
}
