package kmstest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// commandVar is the environment variable that makes [Init] run the test binary as the meridian command.
const commandVar = "MERIDIAN_KMSTEST_COMMAND"

var initialized bool // Init was called

// errNoInit prevents a child process that would run all tests again.
var errNoInit = errors.New(`kmstest.Nodes and CheckConsistency need this line at the start of TestMain:

	import "github.com/meridian-kms/meridian/cluster/cli"

	func TestMain(m *testing.M) {
		kmstest.Init(cli.Run)
		m.Run()
	}`)

// Init lets the test binary act as the meridian command, so that [Nodes] and [KMS.CheckConsistency] need no
// installed one. Call it first in TestMain, because it does not return in the processes that they start:
//
//	func TestMain(m *testing.M) {
//		kmstest.Init(cli.Run)
//		m.Run()
//	}
//
// The argument is [github.com/meridian-kms/meridian/cluster/cli.Run], which other tests then need not compile.
func Init(run func() int) {
	if os.Getenv(commandVar) != "" {
		os.Exit(run())
	}
	initialized = true
}

// runCommand runs a meridian command and returns its standard output. Its messages go to log if it succeeds,
// and otherwise into the error.
func runCommand(log io.Writer, args ...string) (string, error) {
	if !initialized {
		return "", errNoInit
	}
	self, err := os.Executable()
	if err != nil {
		return "", err
	}

	var stdout, stderr bytes.Buffer
	cmd := exec.Command(self, args...)
	cmd.Env = append(userEnvironment(), commandVar+"=1")
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", &commandError{name: args[0], err: err, output: stderr.String() + stdout.String()}
	}
	_, err = stderr.WriteTo(log)
	return stdout.String(), err
}

// A commandError is the failure of a meridian command.
type commandError struct {
	name   string
	err    error
	output string // standard error, which begins with the reason, and then standard output
}

func (e *commandError) Error() string {
	return fmt.Sprintf("meridian %s: %v\n%s", e.name, e.err, e.output)
}

// startCluster runs `meridian up` on free ports, until the test or this process ends.
func startCluster(t testing.TB, o *options) *controlapi.Client {
	t.Helper()
	args := []string{"up", "--detach", "--port=0", "--output=json"}
	args = append(args, "--exit-with", strconv.Itoa(os.Getpid()), "--nodes", strconv.Itoa(*o.nodes))
	if len(o.regions) > 0 {
		args = append(args, "--regions", strings.Join(o.regions, ","))
	}
	stdout, err := runCommand(t.Output(), append(args, o.args()...)...)
	OK(t, err)

	var ready struct{ Folder string }
	start := strings.LastIndex("\n"+stdout, "\n{\n") // the test's init functions may have printed before it
	OK(t, json.Unmarshal([]byte(stdout[max(start, 0):]), &ready))
	t.Cleanup(func() {
		_, err := runCommand(io.Discard, "down", "--data", ready.Folder)
		OK(t, err)
	})

	c, err := client.Open(ready.Folder, func(string, ...any) {})
	OK(t, err)
	api, err := controlapi.ForCluster(c)
	OK(t, err)
	return api
}
