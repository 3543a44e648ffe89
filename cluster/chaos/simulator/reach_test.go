package simulator

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/internal/sizetest"
)

const module = "github.com/meridian-kms/meridian/"

// The code whose reach is measured. Of package region, that is only the leader's proposer.
var (
	reachPackages = []string{"keyengine/family", "replication/relay", "region/peer/lease", "region"}
	reachFiles    = regexp.MustCompile(`^(keyengine/|replication/|region/peer/lease/|region/leader_(proposer|submit)\.go)`)
)

// A branch is a basic block of Go's coverage, identified by where it begins.
type branch struct {
	file         string // relative to the module
	line, column int
}

func (b branch) compare(other branch) int {
	return cmp.Or(cmp.Compare(b.file, other.file), cmp.Compare(b.line, other.line), cmp.Compare(b.column, other.column))
}

// A reach holds the number of seeds that executed each branch.
type reach map[branch]int

// TestReach lists the branches that the default search executes in at most one seed, within a budget of CPU time. It
// fails only if a seed does.
func TestReach(t *testing.T) {
	sizetest.OnRequest(t, "")
	// Only a program whose main package is instrumented writes its counters.
	worker := buildWorker(t, "-coverpkg", "./worker,"+module+strings.Join(reachPackages, ","+module))
	budget := sizetest.Duration(t, 200*time.Second)
	first := uint64(sizetest.Seed(t, int(time.Now().Unix())))
	branches := reach{}
	races := map[string]int{} // the number of seeds that had each
	summary := newSummary()
	for seed := first; summary.CPU < budget; seed++ {
		counters := t.TempDir()
		runner := Runner{Worker: worker, Env: []string{"GOCOVERDIR=" + counters}}
		result, err := runner.Run(t.Context(), Job{Trial: Settings{}.Trial(seed), Races: true})
		if err != nil {
			t.Fatal(err)
		}
		fmt.Printf("seed %d, %4.1f s: %s\n", seed, result.CPU.Seconds(), result.Trial)
		if problem := result.problem(); problem != "" {
			t.Errorf("seed %d: %s", seed, problem)
		}
		summary.add(result, false)
		branches.add(t, coverProfile(t, counters))
		var counts map[string]int
		if err := json.Unmarshal(result.Files[RacesFile], &counts); err != nil {
			t.Errorf("seed %d: %s: %v", seed, RacesFile, err)
		}
		for name, count := range counts {
			races[name] += min(count, 1)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(races)) {
		fmt.Printf("%3d seeds: %s\n", races[name], name)
	}
	fmt.Print(branches.report(t, root))
	fmt.Printf("%d seeds in %s of CPU time, from seed %d\n", summary.Seeds, summary.CPU.Round(time.Second), first)
}

// coverProfile converts the counters that a worker left in dir to the text format of `go test -coverprofile`.
func coverProfile(t *testing.T, dir string) string {
	path := filepath.Join(dir, "profile.txt")
	if out, err := exec.Command("go", "tool", "covdata", "textfmt", "-i", dir, "-o", path).CombinedOutput(); err != nil {
		t.Fatalf("read the coverage counters: %v\n%s", err, out)
	}
	profile, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(profile)
}

// add counts the branches that one seed executed.
func (r reach) add(t *testing.T, profile string) {
	for line := range strings.Lines(profile) {
		file, block, _ := strings.Cut(strings.TrimPrefix(line, module), ":")
		if !reachFiles.MatchString(file) {
			continue
		}
		b := branch{file: file}
		var end string
		var statements, executions int
		if _, err := fmt.Sscanf(block, "%d.%d,%s %d %d", &b.line, &b.column, &end, &statements, &executions); err != nil {
			t.Fatalf("coverage profile: %q: %v", line, err)
		}
		r[b] += min(executions, 1)
	}
}

// report returns a line for each branch that at most one seed executed, and then the totals. A function that no seed
// called gets a single line. The source files are under dir.
func (r reach) report(t *testing.T, dir string) string {
	var out strings.Builder
	var source sourceFile
	var function string
	var called bool
	bySeeds := map[int]int{}
	for _, b := range slices.SortedFunc(maps.Keys(r), branch.compare) {
		if b.file != source.name {
			source = readSource(t, dir, b.file)
			function = ""
		}
		isEntry := source.functions[b.line] != function
		if isEntry {
			function = source.functions[b.line]
			called = r[b] > 0
		}
		bySeeds[r[b]]++
		if r[b] <= 1 && (called || isEntry) {
			word := []string{"never", "once"}[r[b]]
			fmt.Fprintf(&out, "%-5s %s:%d %s: %s\n", word, b.file, b.line, function, strings.TrimSpace(source.lines[b.line-1]))
		}
	}
	fmt.Fprintf(&out, "of %d branches, %d were never executed, and %d in only one seed\n", len(r), bySeeds[0], bySeeds[1])
	return out.String()
}

type sourceFile struct {
	name      string
	lines     []string
	functions map[int]string // the name of the function that contains each line
}

func readSource(t *testing.T, dir, name string) sourceFile {
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	positions := token.NewFileSet()
	parsed, err := parser.ParseFile(positions, name, text, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	source := sourceFile{name: name, lines: strings.Split(string(text), "\n"), functions: map[int]string{}}
	for _, declaration := range parsed.Decls {
		if f, ok := declaration.(*ast.FuncDecl); ok {
			for line := positions.Position(f.Pos()).Line; line <= positions.Position(f.End()).Line; line++ {
				source.functions[line] = f.Name.Name
			}
		}
	}
	return source
}
