package sizetest

import (
	"fmt"
	"runtime"
	"testing"
	"time"
)

// recorder records how a test ended.
type recorder struct {
	testing.TB
	ending string
}

func (r *recorder) Skip(args ...any)                 { r.end("skip: " + fmt.Sprint(args...)) }
func (r *recorder) Skipf(format string, args ...any) { r.end("skip: " + fmt.Sprintf(format, args...)) }

func (r *recorder) Fatalf(format string, args ...any) { r.end("fail: " + fmt.Sprintf(format, args...)) }

func (r *recorder) end(ending string) {
	r.ending = ending
	runtime.Goexit()
}

// outcome returns the result of body, or the message with which body skipped or failed.
func outcome(t *testing.T, body func(testing.TB) any) string {
	r := &recorder{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.ending = fmt.Sprint(body(r))
	}()
	<-done
	return r.ending
}

func TestVariablesSelectTests(t *testing.T) {
	slow := func(t testing.TB) any { Slow(t); return "ran" }
	drill := func(t testing.TB) any { OnRequest(t, "drills"); return "ran" }
	benchmark := func(t testing.TB) any { OnRequest(t, ""); return "ran" }
	amounts := func(t testing.TB) any { return fmt.Sprint(Budget(t, 3), Duration(t, time.Second), Seed(t, 4)) }
	missing := func(t testing.TB) any { return Needs(t, "no-such-program") }
	const badSize = ": want quick, long, a positive number or a duration"
	for _, c := range []struct {
		size, seed string
		body       func(testing.TB) any
		want       string
	}{
		{"quick", "", slow, "skip: slow; run `make test ALL_TESTS=1`"},
		{"", "", slow, "ran"},
		{"long", "", slow, "ran"},
		{"quick", "", drill, "skip: long; run `make drills`"},
		{"", "", drill, "skip: long; run `make drills`"},
		{"", "", benchmark, "skip: long; run `make test SIZE=long` with its TEST_NAME"},
		{"long", "", drill, "ran"},
		{"1", "", drill, "ran"},
		{"1m", "", drill, "ran"},
		{"long", "", amounts, "3 1s 4"},
		{"1", "0", amounts, "1 1s 0"},
		{"10m", "9", amounts, "3 10m0s 9"},
		{"0", "", amounts, "fail: MERIDIAN_TEST_SIZE=0" + badSize},
		{"all", "", slow, "fail: MERIDIAN_TEST_SIZE=all" + badSize},
		{"", "-1", amounts, "fail: MERIDIAN_TEST_SEED=-1: want a non-negative integer"},
		{"", "x", amounts, "fail: MERIDIAN_TEST_SEED=x: want a non-negative integer"},
		{"", "", missing, "skip: needs no-such-program, which is not in PATH"},
	} {
		t.Setenv(sizeVariable, c.size)
		t.Setenv(seedVariable, c.seed)
		if got := outcome(t, c.body); got != c.want {
			t.Errorf("size %q, seed %q: got %q, want %q", c.size, c.seed, got, c.want)
		}
	}
}
