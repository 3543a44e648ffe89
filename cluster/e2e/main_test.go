package e2e

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/clustertest"
)

var setting = clustertest.Setting

// program is the path of the meridian that TestMain built.
var program string

// atATime is how many tests run at a time, unless -parallel says so. Each has a cluster, which takes half a gigabyte of memory, and
// waits half of its time: for elections, time-outs and faults that last.
const atATime = "2"

func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", atATime); err != nil {
		panic(err)
	}
	flag.Parse()
	if testing.Short() {
		fmt.Println("end-to-end tests are left out with -short")
		return
	}
	os.Exit(run(m))
}

// amongDrills leaves a test that takes many seconds of real time to `make drills`.
func amongDrills(t *testing.T) {
	if os.Getenv("MERIDIAN_DRILLS") == "" {
		t.Skip("make drills runs this test")
	}
}

// build compiles meridian, perhaps with build tags. The tables for debuggers would only make the linker take longer.
func build(to string, flags ...string) error {
	cmd := exec.Command("go", append(append([]string{"build", "-ldflags=-s -w"}, flags...), "-o", to, "github.com/meridian-kms/meridian/cmd/meridian")...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the program: %w\n%s", err, out)
	}
	return nil
}

func run(m *testing.M) int {
	folder, err := os.MkdirTemp("", "meridian-e2e-")
	if err != nil {
		fmt.Fprintln(os.Stderr, "make a folder for the program:", err)
		return 1
	}
	defer os.RemoveAll(folder)
	program = filepath.Join(folder, "meridian")
	if err := build(program); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.Run()
}
