//go:build unix

package main

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/meridian-kms/meridian/keyengine/sizetest"
)

// TestMain runs the command instead of the tests if TestQuitShowsHungTest has started the process.
func TestMain(m *testing.M) {
	if os.Getenv("TESTLOG_RUN_MAIN") != "" {
		main()
		return
	}
	m.Run()
}

// hungTest writes to the FIFO "started", and never ends.
const hungTest = `package hang
import ("os"; "testing"; "time")
func TestHang(t *testing.T) { os.WriteFile("started", []byte("\n"), 0); time.Sleep(time.Hour) }`

func TestQuitShowsHungTest(t *testing.T) {
	sizetest.Slow(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	must(os.WriteFile(filepath.Join(dir, "go.mod"), []byte(sampleModule["go.mod"]), 0o600))
	must(os.WriteFile(filepath.Join(dir, "hang_test.go"), []byte(hungTest), 0o600))
	must(syscall.Mkfifo(filepath.Join(dir, "started"), 0o600))
	started, err := os.OpenFile(filepath.Join(dir, "started"), os.O_RDWR, 0)
	must(err)
	defer started.Close()

	self, err := os.Executable()
	must(err)
	var out strings.Builder
	cmd := exec.Command(self, "test", "-vet=off", "./...")
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "TESTLOG_RUN_MAIN=1", "TEST_RESULTS=")
	cmd.Stdout = &out
	cmd.Stderr = &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(cmd.Start())
	go func() {
		if _, err := bufio.NewReader(started).ReadByte(); err == nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGQUIT) // a terminal signals the whole process group
		}
	}()

	if err := cmd.Wait(); err == nil {
		t.Error("the interrupted run succeeded")
	}
	for _, want := range []string{"sample.TestHang(", "Failed: sample\n    SIGQUIT: quit\n"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the output lacks %q:\n%s", want, &out)
		}
	}
}
