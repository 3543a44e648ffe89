package datadir

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/eventlog/logtest"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// The test runs itself as the other process, which has no pid file, like a node in another container.
func TestCheckUnlocked(t *testing.T) {
	const variable = "TEST_OPEN_STORE"
	if path := os.Getenv(variable); path != "" {
		db, err := statedb.Open(statedb.Config{
			Dir: path, ClusterID: "c", Region: "r", Domain: logtest.Counters{}, Fatal: func(err error) { panic(err) },
		})
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		fmt.Println("open")
		_, _ = io.Copy(io.Discard, os.Stdin)
		return
	}

	d := layout.Dir(t.TempDir())
	node := d.Node("us-east-1/1")
	if err := os.MkdirAll(node.State(), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(string(node), "node.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	other := exec.Command(os.Args[0], "-test.run=^TestCheckUnlocked$")
	other.Env = append(os.Environ(), variable+"="+node.State())
	stdin, _ := other.StdinPipe() // these fail only after Start
	stdout, _ := other.StdoutPipe()
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	if line, _ := bufio.NewReader(stdout).ReadString('\n'); line != "open\n" {
		t.Errorf("the other process printed %q", line)
	}
	if CheckUnlocked(d) == nil {
		t.Error("an open store was not noticed")
	}
	stdin.Close()
	if err := other.Wait(); err != nil {
		t.Fatal(err)
	}
	if err := CheckUnlocked(d); err != nil {
		t.Errorf("after the other process exited: %v", err)
	}
}
