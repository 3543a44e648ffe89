package process

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// Start returns while the kernel is still loading the binary, before the process has a command line.
func TestInspectNewProcess(t *testing.T) {
	for range 200 {
		cmd := exec.Command("sleep", "3600")
		cmd.Dir = "/"
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		info, alive := Inspect(cmd.Process.Pid)
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if !alive || !slices.Equal(info.Args, cmd.Args) || info.Dir != cmd.Dir {
			t.Fatalf("Inspect = %+v, %v; want a live process %q in %s", info, alive, cmd.Args, cmd.Dir)
		}
	}
}

func TestInspectWithoutCommandLine(t *testing.T) {
	// Flags as Linux reports them for these kinds of process.
	const ordinary, exiting, kernelThread = 0x400000, 0x40040c, 0x208040
	for _, tt := range []struct {
		name      string
		state     string
		flags     int
		threads   int
		loadTime  time.Duration // until the command line appears
		wantAlive bool
		wantArgs  []string
		wantWait  time.Duration
	}{
		{"in execve", "R", ordinary, 1, time.Second, true, []string{"sleep", "60"}, time.Second},
		{"started without arguments", "S", ordinary, 1, time.Hour, false, nil, execTimeout},
		{"exiting", "R", exiting, 1, time.Hour, true, nil, 0},
		{"zombie with a live thread", "Z", exiting, 2, time.Hour, true, nil, 0},
		{"zombie", "Z", exiting, 1, time.Hour, false, nil, 0},
		{"dead", "X", exiting, 1, time.Hour, false, nil, 0},
		{"kernel thread", "S", kernelThread, 1, time.Hour, false, nil, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				proc := t.TempDir()
				write := func(name, content string) {
					if err := os.WriteFile(filepath.Join(proc, name), []byte(content), 0o600); err != nil {
						t.Error(err)
					}
				}
				const stat = "7 (a) b) %s 1 7 7 0 -1 %d 0 0 0 0 0 0 0 0 20 0 %d 0 4321 0 0\n"
				write("stat", fmt.Sprintf(stat, tt.state, tt.flags, tt.threads))
				write("cmdline", "")
				// The offset keeps the write from coinciding with a read.
				load := time.AfterFunc(tt.loadTime-time.Nanosecond, func() { write("cmdline", "sleep\x0060\x00") })
				defer load.Stop()

				start := time.Now()
				info, alive := inspect(proc)
				if alive != tt.wantAlive || !slices.Equal(info.Args, tt.wantArgs) {
					t.Errorf("alive = %v, arguments = %q; want %v, %q", alive, info.Args, tt.wantAlive, tt.wantArgs)
				}
				if alive && info.Start != "4321" {
					t.Errorf("start time = %q, want 4321", info.Start)
				}
				if waited := time.Since(start); waited != tt.wantWait {
					t.Errorf("waited %v of virtual time, want %v", waited, tt.wantWait)
				}
			})
		})
	}
}

// A process that exits while its main thread waits for a hung disk keeps its command line.
func TestInspectKilledProcess(t *testing.T) {
	const stat = "7 (a) D 1 7 7 0 -1 4194304 0 0 0 0 0 0 0 0 20 0 2 0 4321 0 0 0 0 0 0 0 0 %d 0\n"
	const sigkill, sigterm = 256, 16384
	for pending, wantArgs := range map[int][]string{sigkill: nil, sigterm: {"sleep"}} {
		proc := t.TempDir()
		for name, content := range map[string]string{"stat": fmt.Sprintf(stat, pending), "cmdline": "sleep\x00"} {
			if err := os.WriteFile(filepath.Join(proc, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}

		info, alive := inspect(proc)
		if !alive {
			t.Errorf("with the pending signals %#x, the process is not alive", pending)
		}
		if !slices.Equal(info.Args, wantArgs) {
			t.Errorf("with the pending signals %#x, the arguments are %q, want %q", pending, info.Args, wantArgs)
		}
	}
}
