package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// marker is a function that only the patched runtime has. Stripped binaries keep its name for stack traces.
const marker = "runtime.simSchedule"

func source(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// fakeGo stands in for the go command. It logs its arguments, and writes $BINARY to the file after -o.
const fakeGo = `#!/bin/sh
echo "go $*" >&2
[ -z "${BROKEN:-}" ] || exit 1
while [ $# -gt 1 ]; do
  if [ "$1" = -o ] && [ ! -d "$2" ]; then
    echo "${BINARY:-}" >"$2"
    chmod +x "$2"
  fi
  shift
done
`

// A clone is a directory with the real scripts, but a fake compiler and a fake bin/meridian.
type clone string

func newClone(t *testing.T) clone {
	files := map[string]string{
		"path/go":                fakeGo,
		"bin/meridian":           "#!/bin/sh\necho \"meridian $*\"\n",
		"main.go":                "package main\n",
		"go.mod":                 "",
		"go.sum":                 "",
		"package.json":           "",
		"page/page.go":           "package page\n\n//go:embed *.css lessons\nvar files embed.FS\n",
		"page/style.css":         "",
		"page/lessons/first.txt": "",
		"page/DESIGN.md":         "",
		"page/page_test.go":      "",
		"scripts/build.sh":       "#!/bin/sh\n",
	}
	for _, name := range []string{"cluster.sh", "commit.sh", "dist.sh", "goflags.sh", "unpatched.sh"} {
		files["scripts/"+name] = source(t, "scripts/"+name)
	}
	c := clone(t.TempDir())
	writeFiles(t, string(c), files)
	for name := range files {
		c.setAge(t, name, time.Hour)
		c.setAge(t, filepath.Dir(name), time.Hour)
	}
	c.setAge(t, "bin/meridian", time.Minute)
	return c
}

func (c clone) setAge(t *testing.T, name string, age time.Duration) {
	t.Helper()
	if err := os.Chtimes(filepath.Join(string(c), name), time.Time{}, time.Now().Add(-age)); err != nil {
		t.Fatal(err)
	}
}

func (c clone) run(line string) (string, error) {
	cmd := exec.Command("sh", "-c", line)
	cmd.Dir = string(c)
	cmd.Env = []string{"PATH=" + filepath.Join(string(c), "path") + ":" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func TestChangedInputCausesRebuild(t *testing.T) {
	for name, want := range map[string]bool{
		"main.go":                true,
		"go.sum":                 true,
		"page/style.css":         true,
		"page/lessons/first.txt": true,
		"page/lessons":           true, // a file was removed
		"page/DESIGN.md":         false,
		"page/page_test.go":      false,
	} {
		c := newClone(t)
		c.setAge(t, name, 0)
		out, err := c.run("scripts/cluster.sh status")
		if err != nil || strings.Contains(out, "building bin/meridian") != want {
			t.Errorf("after a change to %s: %v; want a build: %v\n%s", name, err, want, out)
		}
	}
}

func TestSimulatorIsBuiltWhenFirstNeeded(t *testing.T) {
	c := newClone(t)
	check := func(args string, wantBuild bool) {
		t.Helper()
		out, err := c.run("scripts/cluster.sh " + args)
		built := strings.Contains(out, "go run ./scripts/simgo build")
		if err != nil || built != wantBuild || !strings.HasSuffix(out, "meridian "+args+"\n") {
			t.Errorf("%s: %v; want a build: %v\n%s", args, err, wantBuild, out)
		}
	}
	check("up", false)
	check("chaos --seed 7", false)
	if out, err := c.run("BROKEN=1 scripts/cluster.sh chaos --simulate"); err == nil {
		t.Errorf("the script went on after a failed build:\n%s", out)
	}
	check("chaos --simulate", true)
	check("chaos --simulate --seed 7", false)
	for _, args := range []string{"chaos --replay f", "chaos --replay=f", "chaos --simulate=true"} {
		c.setAge(t, "bin/meridian-simulator", 2*time.Hour) // older than main.go
		check(args, true)
	}
	c.setAge(t, "bin/meridian-simulator", 2*time.Minute) // older only than bin/meridian, whose commit may differ
	check("chaos --simulate", true)
}

// TestPatchIsNeverDistributed checks that dist.sh rejects a patched binary, and that the releases, packages
// and images get their binary from dist.sh.
func TestPatchIsNeverDistributed(t *testing.T) {
	c := newClone(t)
	if out, err := c.run("BINARY=plain scripts/dist.sh out v1"); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	out, err := c.run("BINARY=" + marker + " scripts/dist.sh out v1")
	if err == nil || !strings.Contains(out, "must not be distributed") {
		t.Errorf("dist.sh accepted a patched binary: %v: %s", err, out)
	}

	otherBuild := regexp.MustCompile(`go"?,? "?(build|install)|simgo|meridian-simulator`)
	for _, name := range []string{"Dockerfile", "scripts/packages.sh", "cluster/packages/python/hatch_build.py"} {
		if text := source(t, name); !strings.Contains(text, "dist.sh") || otherBuild.MatchString(text) {
			t.Errorf("%s must build with scripts/dist.sh, and only with it", name)
		}
	}
	for _, target := range []string{"image", "release"} {
		recipe := regexp.MustCompile(`(?m)^` + target + `:.*\n(\t.*\n)*`).FindString(source(t, "Makefile"))
		if !strings.Contains(recipe, "$(call distributable,") {
			t.Errorf("`make %s` must build with scripts/dist.sh:\n%s", target, recipe)
		}
	}
}
