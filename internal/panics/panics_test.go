package panics

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
)

// TestDetails checks that the log line has the panic message and stack, but no struct contents.
func TestDetails(t *testing.T) {
	for value, want := range map[any]string{
		"an invariant is broken":     `panic="an invariant is broken"`,
		errors.New("out of range"):   `panic="out of range"`,
		struct{ Secret string }{"x"}: `panic="a struct { Secret string }"`,
	} {
		var out strings.Builder
		func() {
			defer func() { slog.New(slog.NewTextHandler(&out, nil)).Error("failed", Details(recover())) }()
			panic(value)
		}()
		if line := out.String(); !strings.Contains(line, want) || !strings.Contains(line, "panics_test.go") {
			t.Errorf("want %s in %s", want, line)
		}
	}
}

//go:noinline
func panicWithKey(key [32]byte) byte {
	if key[0] != 0 {
		panic("an invariant is broken")
	}
	return key[1]
}

func TestDetailsOmitArguments(t *testing.T) {
	defer func() {
		details := Details(recover()).String()
		if strings.Contains(details, "0xa1, 0xb2") {
			t.Errorf("the stack trace shows the key: %s", details)
		}
		if !strings.Contains(details, "panics.panicWithKey(") {
			t.Errorf("the stack trace lacks the function: %s", details)
		}
	}()
	panicWithKey([32]byte{0xa1, 0xb2})
}
