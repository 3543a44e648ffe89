package cli

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/meridian-kms/meridian/cluster/study/scenario"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// TestScenarioCommandsAreValid checks that every command suggested by a built-in scenario parses.
func TestScenarioCommandsAreValid(t *testing.T) {
	sizetest.Slow(t)
	library, err := scenario.Library()
	if err != nil {
		t.Fatal(err)
	}
	tried := 0
	for _, s := range library {
		for _, part := range s.Parts() {
			for _, command := range part.Commands {
				for line := range strings.SplitSeq(command.Shell, "\n") {
					if words := strings.Fields(line); len(words) > 0 && words[0] == "meridian" {
						tried++
						if err := validateCommandLine(words[1:]); err != nil {
							t.Errorf("%s, line %d: %s: %v", s.Name, command.Line, line, err)
						}
					}
				}
			}
		}
	}
	if tried < 100 {
		t.Errorf("found only %d commands", tried)
	}
}

// TestManualCommandsAreValid checks that every command in the manual's code blocks parses.
func TestManualCommandsAreValid(t *testing.T) {
	commands := manualCommands(t)
	for command, page := range commands {
		if err := validateCommandLine(shellWords(command)); err != nil {
			t.Errorf("%s: meridian %s: %v", page, command, err)
		}
	}
	if len(commands) < 80 {
		t.Errorf("found only %d commands", len(commands))
	}
}

// manualCommands maps each meridian command in the manual, without the binary's name, to its page.
func manualCommands(t *testing.T) map[string]string {
	t.Helper()
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?ms)^```(?:sh|console)\n(.*?)^```")
	commandLine := regexp.MustCompile(`(?m)(?:^(?:\$ )?|[|&(] ?)meridian ([^#|&;)>\n]+)`)
	found := map[string]string{}
	for _, page := range append(pages, "../../README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, block := range blocks.FindAllSubmatch(text, -1) {
			lines := strings.ReplaceAll(string(block[1]), "\\\n", "")
			lines = strings.ReplaceAll(lines, " 2>", " >") // a redirected descriptor is not an argument
			for _, command := range commandLine.FindAllStringSubmatch(lines, -1) {
				found[strings.TrimSpace(command[1])] = filepath.Base(page)
			}
		}
	}
	return found
}

// TestMessageCommandsAreValid checks that every command quoted in a string literal of the module
// parses. Missing arguments are allowed.
func TestMessageCommandsAreValid(t *testing.T) {
	sizetest.Slow(t)
	advice := regexp.MustCompile("`(?:meridian )?([a-z][a-z-]*)((?: [^`[]*)?)`")
	verbs := strings.NewReplacer("%s", "us-east-1/1", "%[1]s", "us-east-1/1", "%d", "1", "%q", "name", "%.80q", "name")
	root, tried := (&app{}).root(), 0
	check := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			literal, ok := n.(*ast.BasicLit)
			if !ok || literal.Kind != token.STRING {
				return true
			}
			text, err := strconv.Unquote(literal.Value)
			if err != nil {
				t.Fatal(err)
			}
			for _, found := range advice.FindAllStringSubmatch(text, -1) {
				words := strings.Fields(verbs.Replace(found[1] + found[2]))
				cmd, _, err := root.Find(words[:1])
				if known := err == nil && cmd != root; !known && !strings.HasPrefix(found[0], "`meridian ") {
					continue // not a meridian command
				}
				if tried++; len(words) > 1 {
					err = validateCommandLine(words)
				}
				var value *pflag.ValueRequiredError
				named := errors.As(err, &value) || errors.Is(err, pflag.ErrHelp) || err != nil && strings.Contains(err.Error(), "missing arguments")
				if err != nil && !named {
					t.Errorf("%s advises the invalid command %s: %v", path, found[0], err)
				}
			}
			return true
		})
		return nil
	}
	// Listing the repository's root would defeat Go's test cache, because .git and bin change all the time.
	for _, dir := range []string{"cluster", "cmd", "eventlog", "keyengine", "region", "replication", "scripts"} {
		if err := filepath.WalkDir(filepath.Join("../..", dir), check); err != nil {
			t.Error(err)
		}
	}
	if tried < 100 {
		t.Errorf("found %d commands, want at least 100", tried)
	}
}

// shellWords splits a command line at the spaces outside single quotes.
func shellWords(line string) []string {
	words := regexp.MustCompile(`(?:'[^']*'|\S)+`).FindAllString(line, -1)
	for i, word := range words {
		words[i] = strings.ReplaceAll(word, "'", "")
	}
	return words
}

// validateCommandLine parses the arguments after "meridian" without running the command.
func validateCommandLine(words []string) error {
	root := (&app{out: io.Discard, err: io.Discard, env: os.Getenv}).root()
	cmd, rest, err := root.Find(words)
	if err == nil {
		err = cmd.ParseFlags(rest)
	}
	if err == nil && !cmd.Runnable() {
		return fmt.Errorf("%s is not runnable", cmd.Name())
	}
	if err == nil {
		err = cmd.ValidateArgs(cmd.Flags().Args())
	}
	return err
}
