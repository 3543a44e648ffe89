package main

import (
	"embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// supported lists the Go releases whose source the edits were checked against. They might apply to another
// release too, but miss a new source of nondeterminism.
var supported = []string{"go1.26", "go1.27"}

//go:embed add
var added embed.FS

// additions maps new files in GOROOT/src to their text in the directory add.
var additions = map[string]string{
	"runtime/sim.go":                 "add/runtime.go.txt",
	"internal/runtime/maps/sim.go":   "add/maps.go.txt",
	"crypto/internal/sysrand/sim.go": "add/sysrand.go.txt",
	"sync/sim.go":                    "add/sync.go.txt",
	"syscall/sim.go":                 "add/syscall.go.txt",
}

// An edit replaces text that must occur exactly once in a file of GOROOT/src. In the replacement, §
// stands for the original text.
type edit struct{ file, text, replacement string }

var edits = []edit{
	// Scheduling.
	{"runtime/runtime2.go", "\tbubble  *synctestBubble\n", "§simID uint32\nsimParked bool\n"},
	{"runtime/synctest.go", "\tgp.bubble = bubble\n\tdefer func() {\n", "gp.bubble = bubble\nsimBegin(gp)\n" +
		"defer func() {\nsimEnd(gp)\n"},
	{"runtime/synctest.go", "runqput(pp, bubble.main, true)", "simStart(pp, bubble.main)"},
	{"runtime/proc.go", "newg.bubble = callergp.bubble\n", "§simCreated(newg)\n"},
	{"runtime/proc.go", "runqput(pp, newg, true)\n\n\t\tif mainStarted", "simStart(pp, newg)\nif mainStarted"},
	{"runtime/proc.go", "runqput(mp.p.ptr(), gp, next)", "simReady(mp.p.ptr(), gp, next)"},
	{"runtime/proc.go", "\tbubble := gp.bubble\n", "§parked := simPark(gp)\n"},
	{"runtime/proc.go", "\t\t\tif bubble != nil {\n\t\t\t\tbubble.decActive()", "gp.simParked = false\n§"},
	{"runtime/proc.go", "\n\t\tbubble.decActive()\n\t}\n", "§if parked { simSchedule() }\n"},
	{"runtime/proc.go", "func gosched_m(gp *g) {\n", "§simYield(gp)\n"},
	{"runtime/proc.go", "\tgdestroy(gp)\n\tschedule()\n", "owned := simOwns(gp)\ngdestroy(gp)\n" +
		"if owned { simSchedule() }\nschedule()\n"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "simOrder() % uint32(norder+1)"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = simOrder()"},
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {\n", "§return simMutexTime()\n"},
	{"runtime/debug.go", "return int(numCPUStartup)", "return 1"},

	// A select starts its channels' timers in lock order, and each timer draws a random number. Channels
	// are therefore locked in the order of their creation, not of their addresses.
	{"runtime/chan.go", "\tbubble   *synctestBubble\n", "§simID uintptr\n"},
	{"runtime/chan.go", "\tc.elemtype = elem\n", "§c.simID = sim.channels.Add(1)\n"},
	{"runtime/select.go", "return uintptr(unsafe.Pointer(c))", "return c.simID"},

	// The garbage collector must have no visible effect: it empties no sync.Pool and runs no finalizer.
	{"runtime/mgc.go", "if poolcleanup != nil {", "if false {"},
	{"runtime/mgc.go", "func GC() {\n", "§defer simReturn(simLeave())\n"},
	{"runtime/proc.go", "if fingStatus.Load()&(fingWait|fingWake) == fingWait|fingWake", "§ && sim.bubble == nil"},
	{"runtime/proc.go", "if gcCleanups.needsWake()", "§ && sim.bubble == nil"},

	// Maps get one hash seed per run. They must not draw from a random stream, because caches that
	// depend on the collector create maps.
	{"runtime/rand.go", "\tglobalRand.state.Init(*seed)\n", "clear(seed[:])\n§"},
	{"runtime/rand.go", "func rand() uint64 {\n", "§return (sim.salt ^ simGamma) | 1<<63\n"},
	{"internal/runtime/maps/table.go", "\tit.clearSeq = m.clearSeq\n", "§it.simSort()\n"},
	{"internal/runtime/maps/table.go", "\tif it.dirIdx < 0 {\n", "if it.dirIdx == simSorted " +
		"{ it.simNext(); return }\n§"},
	{"internal/runtime/maps/runtime.go", "func runtime_mapassign(" + assignment, "§simAssign(typ, key)\n"},
	{"internal/runtime/maps/runtime_fast64.go", "func runtime_mapassign_fast64ptr(" + assignment, "§simStamp(key)\n"},

	// Random numbers.
	{"runtime/rand.go", "func legacy_fastrand() uint32 {\n", "§return uint32(simRand())\n"},
	{"runtime/rand.go", "func legacy_fastrandn(n uint32) uint32 {\n", "§return uint32(simRand()>>32*uint64(n)>>32)\n"},
	{"runtime/rand.go", "func legacy_fastrand64() uint64 {\n", "§return simRand()\n"},
	{"math/rand/rand.go", "runtime_rand runtime.rand\n", "runtime_rand runtime.simRand\n"},
	{"math/rand/v2/rand.go", "runtime_rand runtime.rand\n", "runtime_rand runtime.simRand\n"},
	{"os/tempfile.go", "runtime_rand runtime.rand\n", "runtime_rand runtime.simRand\n"},
	{"crypto/internal/sysrand/rand.go", "func Read(b []byte) {\n", "§simRead(b)\nreturn\n"},

	// Locks are reported, so that a starved node can stall between two critical sections.
	{"sync/mutex.go", "func (m *Mutex) Lock() {\n", callLockHook},
	{"sync/rwmutex.go", "func (rw *RWMutex) Lock() {\n", callLockHook},
	{"sync/rwmutex.go", "func (rw *RWMutex) RLock() {\n", callLockHook},

	// System calls are reported, so that a power loss can drop what was not synced.
	{
		"syscall/syscall_linux.go", "a3, 0, 0, 0)\n\truntime_exitsyscall()\n",
		"§if err == 0 && simObserver != nil { simObserve(trap, a1, a2, a3, 0, r1) }\n",
	},
	{
		"syscall/syscall_linux.go", "a4, a5, a6)\n\truntime_exitsyscall()\n",
		"§if err == 0 && simObserver != nil { simObserve(trap, a1, a2, a3, a4, r1) }\n",
	},
}

const (
	assignment   = "typ *abi.MapType, m *Map, key unsafe.Pointer) unsafe.Pointer {\n"
	callLockHook = "§if hook := simLockHook; hook != nil { hook() }\n"
)

// patch returns the new and edited files of the Go source in src, by their path below it.
func patch(src string) (map[string]string, error) {
	files := map[string]string{}
	for name, source := range additions {
		text, err := added.ReadFile(source)
		if err != nil {
			return nil, err
		}
		files[name] = string(text)
	}
	for _, e := range edits {
		if files[e.file] == "" {
			text, err := os.ReadFile(filepath.Join(src, e.file))
			if err != nil {
				return nil, err
			}
			files[e.file] = string(text)
		}
		if n := strings.Count(files[e.file], e.text); n != 1 {
			return nil, fmt.Errorf("%s contains %q %d times, not once", e.file, e.text, n)
		}
		files[e.file] = strings.Replace(files[e.file], e.text, strings.ReplaceAll(e.replacement, "§", e.text), 1)
	}
	return files, nil
}
