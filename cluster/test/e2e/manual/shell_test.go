package manual

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/test/clustertest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// exampleTimeout is long enough that only a hung example reaches it, even on a busy machine.
const exampleTimeout = 8 * time.Minute

// prelude moves servers from the default port to $example_port. It defines a function rather than a
// script, so that the programs that an example starts find the real binary.
const prelude = `set -o pipefail
meridian() {
  local names_port=' --port| --listen [^ ]*:[0-9]'
  if [[ ($1 == serve || $1 == up) && ! " $* " =~ $names_port ]]; then
    command meridian "$@" --port $example_port
  else
    command meridian "$@"
  fi
}
`

// A result is what a step printed, and its exit code.
type result struct {
	output   string
	exitCode int
}

// A session holds the directories and ports of one run of an example.
type session struct {
	workDir   string
	resultDir string      // has the files N.out and N.code for step N
	ports     map[int]int // the port in use, by the port in the page
}

const defaultPort = 4566

// documentedPort matches the ports that a page may use: the default, and one for a second cluster.
var documentedPort = regexp.MustCompile(`\b(4566|4700)\b`)

// runExample returns the results of e's steps, up to the first that fails although it may not.
func runExample(t *testing.T, e example) []result {
	t.Helper()
	s := &session{workDir: t.TempDir(), resultDir: t.TempDir(), ports: map[int]int{}}
	ok(t, os.CopyFS(filepath.Join(s.workDir, "cluster/examples"), os.DirFS(root+"/cluster/examples")))
	script := s.script(t, e)
	env := s.environment(t)
	t.Cleanup(func() { s.stopServers(t, env) })

	ctx, cancel := context.WithTimeout(t.Context(), exampleTimeout)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-c", script)
	shell.Dir = s.workDir
	shell.Env = env
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGTERM) }
	shell.WaitDelay = time.Minute
	if out, err := shell.CombinedOutput(); err != nil {
		t.Errorf("bash: %v\n%s", err, out)
	}
	return s.results(t)
}

// port returns the free port that stands for a port in the page.
func (s *session) port(t *testing.T, documented int) int {
	const regions, nodes = 5, 5
	if s.ports[documented] == 0 {
		s.ports[documented] = clustertest.FreePort(t, regions, nodes)
	}
	return s.ports[documented]
}

// script returns the bash script that runs e and writes each step's result to resultDir.
func (s *session) script(t *testing.T, e example) string {
	var script strings.Builder
	script.WriteString(prelude)
	fmt.Fprintf(&script, "example_port=%d example_code=0\n", s.port(t, defaultPort))
	// The shell has its own process group, so this ends only the commands that it ran in the background.
	script.WriteString(`trap 'trap "" TERM; kill 0; wait; exit 0' EXIT` + "\n")
	for i, step := range e.steps {
		command := documentedPort.ReplaceAllStringFunc(step.text, func(text string) string {
			port, _ := strconv.Atoi(text) // the pattern admits only numbers
			return strconv.Itoa(s.port(t, port))
		})
		path := filepath.Join(s.resultDir, strconv.Itoa(i))
		if step.file != "" {
			ok(t, os.WriteFile(path+".file", []byte(command), 0o600))
			command = fmt.Sprintf("mkdir -p %s && install '%s.file' %s", filepath.Dir(step.file), path, step.file)
		}
		// The subshell restores $? for the command `echo $?`. With eval, a syntax error fails only this step.
		quoted := "'" + strings.ReplaceAll(command, "'", `'\''`) + "'"
		fmt.Fprintf(&script, "(exit $example_code); eval %s >'%s.out' 2>&1\n", quoted, path)
		fmt.Fprintf(&script, "example_code=$?; echo $example_code >'%s.code'\n", path)
		if !step.mayFail {
			script.WriteString("[ $example_code = 0 ] || exit\n")
		}
	}
	return script.String()
}

// environment keeps meridian and AWS clients on the example's port, even before `meridian env`, and lets
// Python find the test library as if it were installed.
func (s *session) environment(t *testing.T) []string {
	library, err := filepath.Abs(root + "/cluster/packages/python")
	ok(t, err)
	env := slices.DeleteFunc(os.Environ(), func(v string) bool {
		selectsServer := strings.HasPrefix(v, "AWS_") || strings.HasPrefix(v, "MERIDIAN_")
		return selectsServer && !strings.HasPrefix(v, "MERIDIAN_SIMULATOR=")
	})
	if plugins := os.Getenv("MERIDIAN_TERRAFORM_PLUGINS"); plugins != "" {
		env = append(env, "TF_CLI_ARGS_init=-plugin-dir="+plugins, "TF_CLI_ARGS=-no-color", "CHECKPOINT_DISABLE=1")
	}
	endpoint := fmt.Sprint("http://127.0.0.1:", s.port(t, defaultPort))
	return append(
		env,
		"PATH="+binDir+":"+os.Getenv("PATH"),
		"AWS_ENDPOINT_URL="+endpoint,
		"AWS_ENDPOINT_URL_KMS="+endpoint,
		"AWS_CONFIG_FILE="+os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE="+os.DevNull,
		"AWS_EC2_METADATA_DISABLED=true",
		"AWS_PAGER=",
		"PYTHONPATH="+library,
		"PYTHONDONTWRITEBYTECODE=1",
		"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1",
		"PYTEST_PLUGINS=meridian_kms",
	)
}

// results reads the results of the steps that ran, with the ports as the page has them. A step that did
// not finish has the exit code -1.
func (s *session) results(t *testing.T) []result {
	replacements := []string{s.workDir, "..."}
	for documented, actual := range s.ports {
		replacements = append(replacements, "port "+strconv.Itoa(actual), "port "+strconv.Itoa(documented))
		for offset := range 100 { // the Regions' and nodes' ports follow the gateway's
			for _, host := range []string{"127.0.0.1:", "localhost:"} {
				replacements = append(replacements, host+strconv.Itoa(actual+offset), host+strconv.Itoa(documented+offset))
			}
		}
	}
	replacer := strings.NewReplacer(replacements...)
	var results []result
	for i := 0; ; i++ {
		path := filepath.Join(s.resultDir, strconv.Itoa(i))
		output, err := os.ReadFile(path + ".out")
		if errors.Is(err, fs.ErrNotExist) {
			return results
		}
		ok(t, err)
		r := result{output: replacer.Replace(string(output)), exitCode: -1}
		if code, err := os.ReadFile(path + ".code"); err == nil {
			r.exitCode, err = strconv.Atoi(strings.TrimSpace(string(code)))
			ok(t, err)
		} else {
			t.Errorf("the shell ended during step %d", i+1)
		}
		results = append(results, r)
	}
}

// stopServers stops the clusters whose data is in the example's directory, and the servers on its ports.
func (s *session) stopServers(t *testing.T, env []string) {
	down := func(env []string, args ...string) {
		cmd := exec.Command(filepath.Join(binDir, "meridian"), append([]string{"down"}, args...)...)
		cmd.Dir = s.resultDir // which has no cluster that would take precedence
		cmd.Env = env
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", cmd, err, out)
		}
	}
	clusters, err := filepath.Glob(s.workDir + "/*/cluster.json")
	ok(t, err)
	for _, file := range clusters {
		down(env, "--data", filepath.Dir(file))
	}
	for _, port := range s.ports {
		down(append(env, "AWS_ENDPOINT_URL_KMS=http://127.0.0.1:"+strconv.Itoa(port)))
	}
}

func TestRunExample(t *testing.T) {
	sizetest.Slow(t)
	if testing.Short() {
		t.Skip("needs the meridian binary")
	}
	sizetest.TrackSources(t)
	ok(t, installBinary())
	got := runExample(t, example{steps: []step{
		{file: "dir/a.txt", text: "it's saved\n"},
		{text: "text=$(cat 'dir/a.txt')"},
		{text: "echo $text; echo http://localhost:4566 >&2; (exit 3)", mayFail: true},
		{text: "echo $?"},
		{text: "false | true"},
		{text: "echo not reached"},
	}})
	want := []result{{}, {}, {"it's saved\nhttp://localhost:4566\n", 3}, {"3\n", 0}, {"", 1}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
