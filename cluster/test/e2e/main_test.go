package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

var setting = clustertest.Setting

// program is the path of the meridian binary: MERIDIAN_BINARY, or one that TestMain built.
var program string

// defaultParallel is the default for -parallel. Each test's cluster uses about 500 MB of memory and
// spends half its time waiting for elections, timeouts and injected faults.
const defaultParallel = "2"

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == userProgramArg {
		os.Exit(userProgram(os.Args[2], os.Args[3]))
	}
	if err := flag.Set("test.parallel", defaultParallel); err != nil {
		panic(err)
	}
	flag.Parse()
	if testing.Short() {
		os.Exit(m.Run()) // every test calls skipIfShort, so the binary is not needed
	}
	os.Exit(run(m))
}

// skipIfShort must be called first in every test, because TestMain builds no binary under -short.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("end-to-end tests do not run with -short")
	}
	sizetest.TrackSources(t) // of the binary
}

// build compiles meridian with extra build flags. It omits debug information to link faster.
func build(to string, flags ...string) error {
	cmd := exec.Command("go", append(append([]string{"build", "-ldflags=-s -w"}, flags...), "-o", to, "github.com/meridian-kms/meridian/cmd/meridian")...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the program: %w\n%s", err, out)
	}
	return nil
}

func run(m *testing.M) int {
	program = os.Getenv("MERIDIAN_BINARY")
	if program != "" {
		return m.Run()
	}
	workDir, err := os.MkdirTemp("", "meridian-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "create a directory for the binary:", err)
		return 1
	}
	defer os.RemoveAll(workDir)
	program = filepath.Join(workDir, "meridian")
	if err := build(program); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}
