package command

import (
	"context"
	"testing"
	"time"
)

func TestServiceIsCheckedByItsLoadAndByRunning(t *testing.T) {
	const forever = "exec sleep 3600"
	for _, c := range []struct {
		service, load string
		portTimeout   time.Duration
		want          string
		ok            bool
	}{
		{forever, "true", 0, "load exited with code 0", true},
		{forever, "exit 3", 0, "load exited with code 3", false},
		{"true", forever, 0, "service exited early with code 0", false},
		{"exit 4", "true", time.Hour, "service exited early with code 4", false},
	} {
		s := Service{
			Argv: Shell(c.service), Load: c.load, Marker: "DIR=" + t.TempDir(),
			PortTimeout: c.portTimeout, BeforeLoad: func(bool) {},
		}
		exit, err := s.Run(t.Context(), time.Hour)
		if err != nil {
			t.Fatalf("service %q, load %q: Run: %v", c.service, c.load, err)
		}
		if exit.Subject()+" "+exit.String() != c.want {
			t.Errorf("service %q, load %q: outcome = %q, want %q",
				c.service, c.load, exit.Subject()+" "+exit.String(), c.want)
		}
		if exit.OK() != c.ok {
			t.Errorf("service %q, load %q: OK = %v, want %v", c.service, c.load, exit.OK(), c.ok)
		}
	}
}

func TestServiceThatNeverListensTimesOut(t *testing.T) {
	s := Service{Argv: []string{"sleep", "3600"}, Load: "true", Marker: "DIR=" + t.TempDir(), PortTimeout: time.Hour}
	exit, err := s.Run(t.Context(), time.Millisecond)
	if err != nil {
		t.Fatalf("Run: %v", err)
	}
	if !exit.TimedOut {
		t.Errorf("exit = %#v, want a timeout", exit)
	}
	if exit.Early {
		t.Error("the service is reported to have exited early")
	}
}

func TestCanceledRunDoesNotBlameTheService(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := Service{
		Argv: []string{"sleep", "3600"}, Load: "exec sleep 3600", Marker: "DIR=" + t.TempDir(),
		BeforeLoad: func(bool) { cancel() },
	}
	exit, err := s.Run(ctx, time.Hour)
	if err == nil {
		t.Error("the canceled Run returned no error")
	}
	if !exit.TimedOut {
		t.Errorf("exit = %#v, want a timeout", exit)
	}
	if exit.Subject() != "load" {
		t.Errorf("blamed process = %q, want load", exit.Subject())
	}
}

func TestCleanExitAfterTheTimeoutIsNoSuccess(t *testing.T) {
	if (Exit{Code: 0, TimedOut: true}).OK() {
		t.Error("a command that handles SIGTERM passes in spite of its timeout")
	}
}
