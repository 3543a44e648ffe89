package main

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/cluster/chaos/simulator"
	"github.com/meridian-kms/meridian/internal/panics"
)

func TestFailedStartNeedsItsCause(t *testing.T) {
	const name = "us-east-1/1"
	lost := errors.New("the log is lost")
	for _, test := range []struct {
		fault   chaos.Kind
		err     error
		excused bool
	}{
		{"", lost, false},
		{powerLoss, lost, false},
		{fullDisk, lost, false},
		{fullDisk, syscall.ENOSPC, true},
		{failingDisk, syscall.ENOSPC, false},
		{failingDisk, syscall.EIO, true},
		{corrupt, lost, true},
	} {
		w := newSimulation(t, t.TempDir(), simulator.Job{})
		w.broken[name] = chaos.Fault{Kind: test.fault}
		w.startFailed(name, test.err)
		w.log.close()
		reported := strings.Contains(w.exits.Violation, name+" could not start")
		loadEnded := w.load.Err() != nil
		if reported == test.excused || loadEnded == test.excused {
			t.Errorf("%+v: got %q, and the load ended: %v", test, w.exits.Violation, loadEnded)
		}
	}
}

func TestRecoveredPanicNeedsItsCause(t *testing.T) {
	const name = "us-east-1/1"
	for _, test := range []struct {
		attributes []any
		fault      chaos.Kind
		want       string
	}{
		{[]any{"node", name, panics.Details("oops")}, "", "node us-east-1/1 recovered from a panic: oops"},
		{[]any{"node", name, panics.Details("oops")}, failingDisk, "node us-east-1/1 recovered from a panic: oops"},
		{[]any{"node", name, panics.Details(syscall.EIO)}, failingDisk, ""},
		{[]any{panics.Details("oops")}, corrupt, "the gateway recovered from a panic: oops"},
	} {
		w := newSimulation(t, t.TempDir(), simulator.Job{})
		w.broken[name] = chaos.Fault{Kind: test.fault}
		w.log.logger().Error("request failed", test.attributes...)
		w.log.close()
		if _, got, _ := strings.Cut(w.exits.Violation, " s, "); got != test.want {
			t.Errorf("under the fault %q, got the violation %q, want %q", test.fault, got, test.want)
		}
	}
}
