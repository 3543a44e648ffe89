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

func TestOmitCommands(t *testing.T) {
	for text, want := range map[string]string{
		"n/1: damaged. Next: `meridian replace n/1`":                         "n/1: damaged",
		"halted k: run `meridian status`, and then its `next:` line; key k":  "halted k; key k",
		"exited: run `'/my bin/meridian' --data d status`\nbye":              "exited\nbye",
		"no leader (still injected: cut; `meridian heal` removes it) in 5 s": "no leader (still injected: cut) in 5 s",
		"3 unjudged: the log was not read, as `meridian record stop` does":   "3 unjudged: the log was not read",
		"n/1 is damaged. Run `meridian start n/1`":                           "n/1 is damaged",
		"skipped: no key was read" + RecordStopHint:                          "skipped: no key was read",
		"found: the description `meridians` is wrong":                        "found: the description `meridians` is wrong",
	} {
		if got := OmitCommands(text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}

func TestReword(t *testing.T) {
	err := Reword(Append(io.EOF, ": wait"), "EOF")
	if got := err.Error(); got != "EOF" {
		t.Errorf("got the message %q, want EOF", got)
	}
	if !errors.Is(err, io.EOF) {
		t.Error("the cause is hidden")
	}
}
