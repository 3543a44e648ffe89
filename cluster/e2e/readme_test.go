package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/clustertest"
	"github.com/meridian-kms/meridian/keyengine/sizetest"
)

// shellBlock matches a fenced block of commands (sh), or of commands with their output (console).
var shellBlock = regexp.MustCompile("(?ms)^```(sh|console)\n(.*?)^```")

// TestREADME runs the commands of the README's quick start verbatim and checks their output.
func TestREADME(t *testing.T) {
	page, err := os.ReadFile("../../README.md")
	ok(t, err)
	_, section, _ := strings.Cut(string(page), "## Study multi-Region keys\n")
	section, _, _ = strings.Cut(section, "\n## ")
	var script strings.Builder
	for _, block := range shellBlock.FindAllStringSubmatch(section, -1) {
		script.WriteString(block[2])
	}
	runDocumentedScript(t, script.String(), []string{
		"hello\n", "injected: partition", `"Creating"`, "NotFoundException", "\u2260", "healed", `"Enabled"`,
		"ReplicaCreated", `"aGVsbG8K"`, "arn:aws:kms:eu-west-1:...primary",
	})
}

// TestTutorial runs every command in docs/tutorial.md and checks the output that the page shows.
func TestTutorial(t *testing.T) {
	sizetest.Slow(t)
	page, err := os.ReadFile("../../docs/tutorial.md")
	ok(t, err)
	var commands, want []string
	for _, block := range shellBlock.FindAllStringSubmatch(string(page), -1) {
		for line := range strings.SplitSeq(strings.TrimSpace(block[2]), "\n") {
			if command, prompted := strings.CutPrefix(line, "$ "); prompted || block[1] == "sh" {
				commands = append(commands, command)
				continue
			}
			want = append(want, line)
			if strings.HasPrefix(line, "An error occurred") {
				commands[len(commands)-1] += " || true"
			}
		}
	}
	if len(want) == 0 {
		t.Fatal("docs/tutorial.md shows no output")
	}
	runDocumentedScript(t, strings.Join(commands, "\n"), want)
}

// TestCIGuide runs the script in docs/testing.md that starts `meridian serve` in the background.
func TestCIGuide(t *testing.T) {
	skipIfShort(t)
	sizetest.Needs(t, "aws")
	t.Parallel()
	blocks := codeBlocks(t, "../../docs/testing.md", "sh")
	i := slices.IndexFunc(blocks, func(block string) bool { return strings.HasPrefix(block, "meridian serve --detach") })
	if i < 0 {
		t.Fatal("docs/testing.md has no script for CI")
	}
	script := blocks[i]
	// The wrapper moves the server from port 4566 to a free port.
	addr, workDir := address(clustertest.FreePort(t, len(regions()), 1)), t.TempDir()
	wrapper := "#!/bin/sh\n[ $1 != serve ] || exec " + program + ` "$@" --listen ` + addr +
		"\nAWS_ENDPOINT_URL_KMS=http://" + addr + " exec " + program + ` "$@"` + "\n"
	writeScript(t, filepath.Join(workDir, "meridian"), wrapper)
	// The initial endpoint keeps the AWS CLI on loopback if `meridian env` prints nothing.
	prelude := "export AWS_ENDPOINT_URL=http://" + addr + "\ntrap 'meridian down' EXIT\n"
	runBash(t, workDir, prelude+script, []string{`"KeyState": "Enabled"`})
}

// codeBlocks returns the contents of a Markdown file's fenced code blocks in the given language.
func codeBlocks(t *testing.T, path, language string) (blocks []string) {
	t.Helper()
	page, err := os.ReadFile(path)
	ok(t, err)
	for _, block := range regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, block[1])
	}
	return blocks
}

// runDocumentedScript runs a bash script against a new cluster, and checks it as runBash does.
func runDocumentedScript(t *testing.T, script string, want []string) {
	t.Helper()
	skipIfShort(t)
	sizetest.Needs(t, "aws")
	t.Parallel()
	c, workDir := start(t, regions(), nodes), t.TempDir()
	// The test starts and removes the cluster itself, so the wrapper ignores `up` and `down`.
	wrapper := "#!/bin/sh\ncase $1 in up | down) exit ;; esac\nexec " + program + " --data " + c.data + ` "$@"` + "\n"
	writeScript(t, filepath.Join(workDir, "meridian"), wrapper)
	runBash(t, workDir, script, want)
}

// runBash runs a script in workDir, which is also first on its PATH. Every command must succeed, and
// the output must contain the strings in want, in order. "..." in a string matches any text in a line.
func runBash(t *testing.T, workDir, script string, want []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	defer cancel()
	shell := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	shell.Dir = workDir
	shell.Env = append(cleanEnv(), "PATH="+workDir+":"+os.Getenv("PATH"), "AWS_CONFIG_FILE=/dev/null", "AWS_SHARED_CREDENTIALS_FILE=/dev/null", "AWS_PAGER=")
	out, err := shell.CombinedOutput()
	if err != nil {
		t.Fatalf("%s%v", out, err)
	}
	rest := out
	for _, text := range want {
		match := regexp.MustCompile(strings.ReplaceAll(regexp.QuoteMeta(text), `\.\.\.`, `.*`)).FindIndex(rest)
		if match == nil {
			t.Fatalf("%q is missing or out of order:\n%s", text, out)
		}
		rest = rest[match[1]:]
	}
}
