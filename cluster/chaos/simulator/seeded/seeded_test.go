package seeded

import (
	"context"
	crand "crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestSeedDecidesEverything runs a program with every source of nondeterminism in several processes,
// whose collectors run at different times.
func TestSeedDecidesEverything(t *testing.T) {
	if !Available() {
		t.Skip("needs the patched runtime: `make replay` runs it")
	}
	if seed, err := strconv.ParseUint(os.Getenv("SEEDED_CHILD"), 10, 64); err == nil {
		Arm(seed, 1)
		events := sha256.New()
		synctest.Test(t, func(*testing.T) {
			raceTimers(events)
			race(events)
		})
		sum, decisions := Fingerprint()
		fmt.Printf("result %x %x %d %d\n", events.Sum(nil), sum, decisions, len(Trace()))
		return
	}
	run := func(seed, gc string) string {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), "SEEDED_CHILD="+seed, "GOGC="+gc)
		out, err := child.CombinedOutput()
		if err != nil || !strings.HasPrefix(string(out), "result ") {
			t.Fatalf("the child with seed %s ended with %v, want success and a result:\n%s", seed, err, out)
		}
		return string(out)
	}
	first := run("1", "off")
	for _, gc := range []string{"1", "20", "100"} {
		if again := run("1", gc); again != first {
			t.Errorf("with GOGC=%s: %swithout the collector: %s", gc, again, first)
		}
	}
	if run("2", "100") == first {
		t.Error("seeds 1 and 2 give the same run")
	}
}

// garbage keeps allocations on the heap.
var garbage any

// raceTimers writes which of two simultaneous timers wins a select. If the collector runs between their
// creation, the second channel can have a lower address than the first.
func raceTimers(w io.Writer) {
	for range 20 {
		for range 1000 {
			garbage = make(chan time.Time, 1)
		}
		first := time.After(time.Second)
		for range 20 {
			garbage = make([]byte, 100_000)
		}
		second := time.After(time.Second)
		select {
		case <-first:
			fmt.Fprint(w, "first")
		case <-second:
			fmt.Fprint(w, "second")
		}
	}
}

// race writes the outcomes of many races to w.
func race(w io.Writer) {
	ctx, cancel := context.WithCancel(context.Background())
	var mu sync.Mutex
	var wg sync.WaitGroup
	pool := sync.Pool{New: func() any { return rand.Int() }}
	pointers := map[*[]byte]int{}
	names := map[string]int{}
	for i := range 200 {
		context.AfterFunc(ctx, func() { fmt.Fprint(w, "canceled", i) })
		wg.Go(func() {
			select {
			case <-time.After(time.Second):
				runtime.Gosched()
			case <-time.After(time.Second):
				fmt.Fprint(w, crand.Text())
			}
			mu.Lock()
			defer mu.Unlock()
			time.Sleep(time.Millisecond)
			pointers[new(make([]byte, rand.N(100_000)))] = i
			names[strconv.Itoa(i)] = i
			pooled := pool.Get()
			pool.Put(pooled)
			fmt.Fprint(w, i, pooled)
			if i%3 == 0 {
				for p := range pointers {
					delete(pointers, p)
					break
				}
			}
			if i%50 == 0 {
				runtime.GC()
			}
		})
	}
	wg.Wait()
	next, stop := iter.Pull(maps.Values(names))
	defer stop()
	for _, i := range pointers {
		name, _ := next()
		fmt.Fprint(w, i, name)
	}
	cancel()
	synctest.Wait()
}
