package procstat

import (
	"maps"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"
)

// The process name contains ") ", which shifts the fields of /proc/PID/stat for a naive parser.
func TestCPUTimeAgreesWithRusage(t *testing.T) {
	if err := os.WriteFile("/proc/self/comm", []byte("a) b c) d"), 0); err != nil {
		t.Fatal(err)
	}
	rusage := func() time.Duration {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			t.Fatal(err)
		}
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := rusage()
	for before < 50*time.Millisecond {
		before = rusage()
	}
	got, err := CPUTime(os.Getpid())
	const rounding = 2 * time.Microsecond // getrusage truncates both of its values
	if after := rusage() + rounding; err != nil || got < before || got > after {
		t.Errorf("CPUTime = %v, %v; want between %v and %v", got, err, before, after)
	}
}

func TestAnonymousMemoryCountsOnlyPrivateTouchedPages(t *testing.T) {
	const mapped, private, shared = 1 << 30, 32 << 20, 96 << 20
	for mode, touched := range map[int]int{syscall.MAP_PRIVATE: private, syscall.MAP_SHARED: shared} {
		memory, err := syscall.Mmap(-1, 0, mapped, syscall.PROT_READ|syscall.PROT_WRITE, mode|syscall.MAP_ANON|syscall.MAP_NORESERVE)
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.Munmap(memory)
		clear(memory[:touched])
	}
	if got, _, err := ResidentMemory(os.Getpid()); err != nil || got < private || got >= private+shared {
		t.Errorf("ResidentMemory = %d, %v; want between %d and %d", got, err, private, private+shared)
	}
}

func TestMissingProcess(t *testing.T) {
	const pid = 1<<22 + 1 // above the kernel's PID_MAX_LIMIT
	if _, err := CPUTime(pid); err == nil {
		t.Error("CPUTime returned no error")
	}
	if _, _, err := ResidentMemory(pid); err == nil {
		t.Error("ResidentMemory returned no error")
	}
}

func TestListeners(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	port := uint16(l.Addr().(*net.TCPAddr).Port)
	if got := slices.Collect(maps.Values(Listeners())); !slices.Contains(got, port) {
		t.Errorf("listening ports are %v, want %d among them", got, port)
	}
}

func TestMemoryNeedsNoRoot(t *testing.T) {
	denied := func(int) (int64, error) { return 0, os.ErrPermission }
	for name, readPSS := range map[string]func(int) (int64, error){"PSS": proportionalMemory, "estimate": denied} {
		got, err := totalMemory([]int{os.Getpid()}, readPSS)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got < 1<<20 {
			t.Errorf("%s: this process uses %d bytes, want at least 1 MiB", name, got)
		}
	}
}
