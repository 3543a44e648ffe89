package command

import (
	"net"
	"os"
	"runtime"
	"testing"
)

func TestListens(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	idle, err := Start([]string{"sleep", "3600"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer idle.Stop(t.Context(), 0)
	if listens(idle.Group()) {
		t.Error("a process without a port listens")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if !listens(os.Getpid()) {
		t.Error("the port was not found")
	}
}
