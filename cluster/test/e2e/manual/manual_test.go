// Package manual runs the examples in README.md and docs, and compares their output with the pages.
//
// An example starts at the line <!-- example -->, and ends at <!-- /example -->, the next example or
// the end of the page. Its commands run in one bash session, in a new directory that contains only
// a copy of cluster/examples. The servers and clusters that it starts are stopped afterwards.
//
//	<!-- example -->
//	```console
//	$ meridian serve --detach
//	$ meridian partition us-east-1 eu-west-1
//	injected: partition us-east-1 <-> eu-west-1
//	```
//
// Only console blocks run. A command starts with "$ ", and continues after a line that ends in \ or |.
// It must exit with 0, unless the next command is `echo $?` or the page shows an error message of
// meridian or the AWS CLI. The commands `meridian serve` and `meridian up` get a free port instead of
// the default, and the numbers 4566 and 4700 in commands and files are replaced likewise.
//
// If the page shows a command's output, all of it must match, standard error included. Blank lines
// and the width of columns are ignored, and IDs, dates, times, durations and ports match others of
// their kind. In a line, "..." matches any text. Alone on a line, it matches any number of lines.
// A page must show each warning, even if it omits the rest of the output.
//
// These comments are also recognized:
//
//	<!-- example: slow -->     starts an example that only `make drills` runs
//	<!-- file: keys.yaml -->   saves the next code block, in any language, as that file
//	<!-- run: COMMAND -->      runs a command that the page has given outside a console block
//	<!-- numbers vary -->      lets each number in the next block match any number
//
// An example is skipped if a tool that it uses is not installed. `make replay` runs those that use
// --simulate, `make programs` those that use moto or Terraform, and `make drills` installs pytest
// for the slow ones. To run one page's examples:
//
//	go test ./cluster/test/e2e/manual -run TestExamples/tutorial
//
// With -update, output that does not match is replaced with the actual output. To fill in the output
// of a new command, write a question mark in its place.
package manual

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

// root is the root of the repository.
const root = "../../../.."

var update = flag.Bool("update", false, "replace output in the pages that does not match")

// binDir holds the meridian binary, and is first on the path of every example.
var binDir string

func TestMain(m *testing.M) {
	// Each example runs a server or a cluster, which can use 500 MB of memory.
	if err := flag.Set("test.parallel", "2"); err != nil {
		panic(err)
	}
	var err error
	binDir, err = os.MkdirTemp("", "meridian-manual-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(binDir)
	m.Run()
}

// installBinary links MERIDIAN_BINARY into binDir if that is set, and otherwise builds the binary.
var installBinary = sync.OnceValue(func() error {
	path := filepath.Join(binDir, "meridian")
	if built := os.Getenv("MERIDIAN_BINARY"); built != "" {
		return os.Symlink(built, path)
	}
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", path, root+"/cmd/meridian")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build meridian: %w\n%s", err, out)
	}
	return nil
})

// TestExamples has a subtest for each page, and below it one for each example, numbered from 1.
func TestExamples(t *testing.T) {
	if testing.Short() {
		t.Skip("the manual's examples do not run with -short")
	}
	for _, p := range readPages(t) {
		if len(p.examples) == 0 {
			continue
		}
		t.Run(p.name(), func(t *testing.T) {
			t.Parallel()
			var corrections []correction
			for i, e := range p.examples {
				t.Run(subtestName(i+1, e), func(t *testing.T) {
					corrections = append(corrections, checkExample(t, p, e)...)
				})
			}
			if len(corrections) > 0 {
				ok(t, os.WriteFile(p.path, []byte(p.corrected(corrections)), 0o644))
			}
		})
	}
}

// subtestName returns the name of example n, by which the make targets select theirs.
func subtestName(n int, e example) string {
	switch {
	case e.uses("--simulate"):
		return fmt.Sprint(n, "-simulated")
	case e.uses("terraform"):
		return fmt.Sprint(n, "-terraform")
	case e.uses("moto_server"):
		return fmt.Sprint(n, "-moto")
	case e.slow:
		return fmt.Sprint(n, "-slow")
	}
	return fmt.Sprint(n)
}

// servicePort is held by the example that runs the sample service, which has a fixed port.
var servicePort sync.Mutex

// checkExample runs e and compares its output with the page. With -update, it returns the
// differences instead of reporting them.
func checkExample(t *testing.T, p *page, e example) []correction {
	if e.slow {
		sizetest.OnRequest(t, "drills")
	}
	sizetest.Slow(t)
	requireTools(t, e)
	sizetest.TrackSources(t)
	ok(t, installBinary())
	if e.uses("service.py") {
		servicePort.Lock()
		defer servicePort.Unlock()
	}
	var corrections []correction
	for i, result := range runExample(t, e) {
		s := e.steps[i]
		if s.file != "" {
			continue
		}
		t.Logf("$ %s\n%s", s.text, result.output)
		problem := mismatch(s.output, result.output, s.numbersVary)
		if problem != "" && *update {
			corrections = append(corrections, correction{step: s, output: result.output})
		} else if problem != "" {
			t.Errorf("%s:%d: the output differs from the page: %s", p.path, s.line, problem)
		}
		if result.exitCode != 0 && !s.mayFail {
			t.Errorf("%s:%d: exit code %d", p.path, s.line, result.exitCode)
		}
	}
	return corrections
}

// readPages parses README.md and the pages in docs.
func readPages(t *testing.T) []*page {
	t.Helper()
	paths, err := filepath.Glob(root + "/docs/*.md")
	ok(t, err)
	var pages []*page
	for _, path := range append(paths, root+"/README.md") {
		text, err := os.ReadFile(path)
		ok(t, err)
		p, err := parsePage(path, string(text))
		ok(t, err)
		pages = append(pages, p)
	}
	return pages
}

// requireTools skips the test if e uses a tool that is not installed.
func requireTools(t *testing.T, e example) {
	t.Helper()
	probes := map[string]string{ // the shell command that must succeed, by the word that needs it
		"aws":         "command -v aws",
		"curl":        "command -v curl",
		"jq":          "command -v jq",
		"openssl":     "openssl list -digest-algorithms | grep -qi sm3",
		"moto_server": "command -v moto_server",
		"python3":     "python3 -c 'import boto3'",
		"pytest":      "command -v pytest",
		"terraform":   `test -n "$MERIDIAN_TERRAFORM_PLUGINS"`,
		"--simulate":  `test -n "$MERIDIAN_SIMULATOR"`,
	}
	for word, probe := range probes {
		if e.uses(word) && exec.Command("bash", "-c", probe).Run() != nil {
			t.Skipf("the example uses %s, but this fails: %s", word, probe)
		}
	}
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
