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
