package released

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

func packageVersion(t *testing.T, packageJSON []byte) string {
	t.Helper()
	var manifest struct{ Version string }
	kmstest.OK(t, json.Unmarshal(packageJSON, &manifest))
	return manifest.Version
}

func currentVersion(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../../package.json")
	kmstest.OK(t, err)
	return packageVersion(t, text)
}

// pip skips a package whose version is already installed, so a repeated version would leave users with the old binary.
func TestVersionIsNew(t *testing.T) {
	git := sizetest.Needs(t, "git")
	current := currentVersion(t)
	forEachRelease(t, func(t *testing.T, releaseDir string) {
		commit := filepath.Base(releaseDir)
		listed, err := exec.Command(git, "ls-tree", "--full-tree", commit, "package.json").Output()
		if err != nil {
			t.Skip("needs the full Git history")
		}
		if len(listed) == 0 { // the release is older than version numbers
			return
		}
		text, err := exec.Command(git, "show", commit+":package.json").Output()
		kmstest.OK(t, err)
		if packageVersion(t, text) == current {
			t.Errorf("release %s already has version %s: raise the version in package.json", commit, current)
		}
	})
}

// Maven and Gradle cannot read package.json, so these files repeat its version.
func TestJavaFilesHaveCurrentVersion(t *testing.T) {
	current := currentVersion(t)
	dependency := regexp.MustCompile(`meridian-kms(?:</artifactId>\s*<version>|:)(\d[^<"]*)`)
	for _, name := range []string{
		"../../packages/java/pom.xml",
		"../../packages/java/tests/pom.xml",
		"../../examples/java/pom.xml",
		"../../examples/spring/pom.xml",
		"../../../docs/testing.md",
	} {
		text, err := os.ReadFile(name)
		kmstest.OK(t, err)
		matches := dependency.FindAllStringSubmatch(string(text), -1)
		if len(matches) == 0 {
			t.Errorf("%s names no version of meridian-kms", name)
		}
		for _, match := range matches {
			if match[1] != current {
				t.Errorf("%s has version %s, want %s", name, match[1], current)
			}
		}
	}
}
