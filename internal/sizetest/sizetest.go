// Package sizetest lets each of Meridian's tests state how long it takes and which programs it needs.
//
// The environment variable MERIDIAN_TEST_SIZE, which `make test SIZE=...` sets, selects the tests:
//
//	quick        skips the tests that call [Slow]; the default of `make test`
//	unset        runs every test but those that call [OnRequest]
//	long         runs those too
//	500, 10m     is like long, and replaces each test's own [Budget] or [Duration]
//
// Tests count different things, so use a number or a duration together with a test's name.
// MERIDIAN_TEST_SEED (SEED) replaces the [Seed] from which a random test starts.
package sizetest

import (
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"
)

const (
	sizeVariable = "MERIDIAN_TEST_SIZE"
	seedVariable = "MERIDIAN_TEST_SEED"
)

// size is the parsed value of MERIDIAN_TEST_SIZE.
type size struct {
	quick    bool
	long     bool
	count    int
	duration time.Duration
}

// currentSize reads the variable during the test, not at initialization, so that Go's test cache
// records it as an input.
func currentSize(t testing.TB) size {
	t.Helper()
	text := os.Getenv(sizeVariable)
	switch text {
	case "":
		return size{}
	case "quick":
		return size{quick: true}
	case "long":
		return size{long: true}
	}
	if count, err := strconv.Atoi(text); err == nil && count > 0 {
		return size{long: true, count: count}
	}
	if duration, err := time.ParseDuration(text); err == nil && duration > 0 {
		return size{long: true, duration: duration}
	}
	t.Fatalf("%s=%s: want quick, long, a positive number or a duration", sizeVariable, text)
	return size{}
}

// Slow marks a test that takes about a second or more, such as a search or a walk through a manual
// page. `make test` skips it, but `go test`, `make check` and CI run it.
func Slow(t testing.TB) {
	t.Helper()
	if currentSize(t).quick {
		t.Skip("slow; run `make test ALL_TESTS=1`")
	}
}

// OnRequest marks a test that runs only on request. The make target that runs it, if there is one, is
// named in the message of the skip.
func OnRequest(t testing.TB, target string) {
	t.Helper()
	if IsLong(t) {
		return
	}
	if target == "" {
		t.Skip("long; run `make test SIZE=long` with its TEST_NAME")
	}
	t.Skipf("long; run `make %s`", target)
}

// IsLong reports whether a test should try all of its cases instead of a sample.
func IsLong(t testing.TB) bool {
	t.Helper()
	return currentSize(t).long
}

// Budget returns the number of seeds, requests or keys that a test should use: the requested number,
// or else usual.
func Budget(t testing.TB, usual int) int {
	t.Helper()
	if count := currentSize(t).count; count > 0 {
		return count
	}
	return usual
}

// Duration returns how long a test should run: the requested duration, or else usual.
func Duration(t testing.TB, usual time.Duration) time.Duration {
	t.Helper()
	if duration := currentSize(t).duration; duration > 0 {
		return duration
	}
	return usual
}

// Seed returns the first seed of a random test: the requested one, or else usual.
func Seed(t testing.TB, usual int) int {
	t.Helper()
	text := os.Getenv(seedVariable)
	if text == "" {
		return usual
	}
	seed, err := strconv.Atoi(text)
	if err != nil || seed < 0 {
		t.Fatalf("%s=%s: want a non-negative integer", seedVariable, text)
	}
	return seed
}

// Needs returns the path of a program, and skips the test if the program is not installed.
func Needs(t testing.TB, program string) string {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skipf("needs %s, which is not in PATH", program)
	}
	return path
}
