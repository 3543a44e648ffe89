package advice

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestOmit(t *testing.T) {
	retry := Append(io.EOF, ": wait; then: try again")
	if got, want := retry.Error(), "EOF: wait; then: try again"; got != want {
		t.Errorf("got the message %q, want %q", got, want)
	}
	if !errors.Is(retry, io.EOF) {
		t.Error("the advice hides the cause")
	}

	logged := InLog(errors.New("exited:\n  damaged: run `bin/meridian --data d status`, twice\n  bye"))
	for want, err := range map[string]error{
		"read: EOF; r is killed":     fmt.Errorf("read: %w; r is killed", retry),
		"EOF\nEOF":                   errors.Join(retry, Append(retry, ", or give up")),
		"exited:\n  damaged\n  bye":  logged,
		"key: `meridian up` is text": errors.New("key: `meridian up` is text"),
	} {
		if got := Omit(err.Error(), err); got != want {
			t.Errorf("%q became %q, want %q", err, got, want)
		}
	}
}
