package explore

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
)

// leaveEcho is a program that starts a child, which ignores SIGTERM and echoes what it receives from addr.
func leaveEcho(addr, mode string) error {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	socket, err := conn.(*net.TCPConn).File()
	if err != nil {
		return err
	}
	signal.Ignore(syscall.SIGTERM) // the child inherits this
	child := exec.Command("cat")
	child.Stdin, child.Stdout, child.Stderr = socket, socket, os.Stderr
	child.SysProcAttr = &syscall.SysProcAttr{Setsid: mode == "daemon"}
	if mode == "wait" {
		return child.Run()
	}
	return child.Start()
}

// echoes reports whether the child of leaveEcho is alive.
func echoes(conn net.Conn) bool {
	_, writeErr := conn.Write([]byte{0})
	_, readErr := io.ReadFull(conn, make([]byte, 1))
	return writeErr == nil && readErr == nil
}

func listen(t *testing.T) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	return l
}

func TestExitKillsProcessGroup(t *testing.T) {
	t.Parallel()
	// A daemon has left the group, and must not block execute by keeping the output open.
	for mode, survives := range map[string]bool{"background": false, "daemon": true} {
		l := listen(t)
		exit, err := command.Run(t.Context(), program("leave-echo", l.Addr().String(), mode), os.Environ(), DefaultTimeout)
		if err != nil || !exit.OK() {
			t.Fatalf("%s: Run = %+v, %v; want a successful exit", mode, exit, err)
		}
		conn, err := l.Accept()
		must(t, err)
		if alive := echoes(conn); alive != survives {
			t.Errorf("%s: the child is alive: %t", mode, alive)
		}
		conn.Close() // ends a surviving child
	}
}

func TestInterruptKillsProcessGroup(t *testing.T) {
	t.Parallel()
	l := listen(t)
	o := testOptions(t, program("leave-echo", l.Addr().String(), "wait"))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	child := make(chan net.Conn, 1)
	go func() {
		defer interrupt()
		defer close(child)
		if conn, err := l.Accept(); err == nil && echoes(conn) {
			child <- conn
		}
	}()
	r, err := Explore(ctx, o)
	must(t, errors.Join(err, l.Close()))
	conn := <-child
	if conn == nil {
		t.Fatalf("the child did not start: %s", r)
	}
	defer conn.Close()
	if r.Problem != "the search was interrupted" {
		t.Errorf("problem = %q, want %q:\n%s", r.Problem, "the search was interrupted", r)
	}
	if echoes(conn) {
		t.Error("the child is still alive")
	}
}

func TestExitHasTheEndOfTheOutput(t *testing.T) {
	t.Parallel()
	const script = `printf '%05000d\377' 0; echo end >&2; exit 3`
	exit, err := command.Run(t.Context(), []string{"sh", "-c", script}, nil, DefaultTimeout)
	want := strings.Repeat("0", command.MaxOutput-5) + "\uFFFDend\n"
	if err != nil {
		t.Fatalf("Run: %v", err)
	}
	if exit.Code != 3 {
		t.Errorf("exit code = %v, want 3", exit.Code)
	}
	if diff := cmp.Diff(want, exit.Output); diff != "" {
		t.Errorf("output (-want +got):\n%s", diff)
	}
}
