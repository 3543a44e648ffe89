package mutanttest

import (
	"os"
	"runtime"
	"sync"
	"testing"
)

// skipRecorder records a skip. A real one would count as a test that did not run.
type skipRecorder struct {
	testing.TB
	skipped bool
}

func (s *skipRecorder) Skip(...any) {
	s.skipped = true
	runtime.Goexit()
}

// TestFindsSkipsByDefault checks that a mutant that was not run is not reported as detected.
func TestFindsSkipsByDefault(t *testing.T) {
	t.Setenv("MERIDIAN_MUTANTS", "")
	t.Chdir(t.TempDir())
	if err := os.WriteFile("a.go", []byte("package a"), 0o600); err != nil {
		t.Fatal(err)
	}
	recorder := &skipRecorder{TB: t}
	var wg sync.WaitGroup
	wg.Go(func() { Finds(recorder, "TestA", [][3]string{{"a.go", "package a", "package b"}}, nil) })
	wg.Wait()
	if !recorder.skipped {
		t.Error("Finds passed without running the mutant, want a skip")
	}
}
