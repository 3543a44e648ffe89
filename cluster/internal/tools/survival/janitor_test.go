package survival

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/tools/command"
)

// TestJanitorRemovesWhatARunLeft ends the janitor's input, as the death of the run's process does.
func TestJanitorRemovesWhatARunLeft(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "meridian-chaos-1")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	p, err := command.Start([]string{"sleep", "3600"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	updates := fmt.Sprintf(`{"Dir": %q} {"Dir": %[1]q, "Groups": [%d]} {"Di`, dir, p.Group())
	if err := Janitor(t.Context(), strings.NewReader(updates)); err != nil {
		t.Error(err)
	}
	if exit := p.Wait(t.Context(), time.Minute); exit.TimedOut {
		t.Error("the command survived")
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the directory remains")
	}
	if Janitor(t.Context(), strings.NewReader(fmt.Sprintf(`{"Dir": %q}`, filepath.Dir(dir)))) == nil {
		t.Error("the janitor accepted another directory")
	}
}

func TestListens(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("needs /proc")
	}
	idle, err := command.Start([]string{"sleep", "3600"}, nil, nil)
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
