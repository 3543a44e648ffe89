package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

// The gate may omit a test of the last release only if `make examples` runs the same test.
func TestSelectTests(t *testing.T) {
	sizetest.Slow(t)
	sizetest.Needs(t, "git")
	script, err := os.ReadFile("select-tests.sh")
	kmstest.OK(t, err)

	const (
		gate    = "test last-release examples"
		all     = "test_a.py test_b.py test_helpers.py"
		release = `mkdir suite && cd suite
			echo 'import test_helpers' >test_a.py
			touch test_b.py test_helpers.py keys.yaml
			printf '<artifactId>meridian-kms</artifactId>\n<version>1</version>\n<junit>5</junit>\n' >pom.xml
			git init --quiet .. && git add .
			git -c user.name=test -c user.email=test@example.com commit --quiet -m release`
	)
	for _, tt := range []struct{ name, steps, change, want string }{
		{"outside the gate", "", "true", all},
		{"gate without the examples", "last-release", "true", all},
		{"no change", gate, "true", ""},
		{"changed test", gate, "echo pass >test_b.py", "test_b.py"},
		{"deleted test", gate, "rm test_a.py test_b.py", "test_a.py test_b.py"},
		{"new test", gate, "touch test_c.py", ""},
		{"changed test that another imports", gate, "echo pass >test_helpers.py", all},
		{"changed fixture", gate, "echo keys: >keys.yaml", all},
		{"new fixture", gate, "touch conftest.py", all},
		{"new version of the library", gate, "sed s/1/2/ pom.xml >new && mv new pom.xml", ""},
		{"new version of another dependency", gate, "sed s/5/6/ pom.xml >new && mv new pom.xml", all},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			kmstest.OK(t, os.WriteFile(filepath.Join(dir, "select.sh"), script, 0o600))
			cmd := exec.CommandContext(t.Context(), "sh", "-ec", release+"\n"+tt.change+"\ncd .. && bash select.sh HEAD suite")
			cmd.Dir = dir
			cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GATE_STEPS=" + tt.steps}
			out, err := cmd.CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			if got := strings.Join(strings.Fields(string(out)), " "); got != tt.want {
				t.Errorf("selected %q, want %q", got, tt.want)
			}
		})
	}
}
