package clustertest

import (
	"os"
	"strconv"
	"testing"
)

// Setting returns the positive integer in the named environment variable, or fallback if it is
// unset. A test with only one size uses [sizetest.Budget] instead.
func Setting(t testing.TB, name string, fallback int) int {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n <= 0 {
		t.Fatalf("%s=%s: want a positive integer", name, text)
	}
	return n
}
