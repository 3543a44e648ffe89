package kmstest_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

const goRecipes = "../examples/gotest/recipes_test.go"

// TestRecipesFailWithoutHandling runs the recipes without the lines marked "handling", to show that
// the injected faults reach the application.
func TestRecipesFailWithoutHandling(t *testing.T) {
	sizetest.Slow(t)
	sizetest.TrackSources(t)
	source, err := os.ReadFile(goRecipes)
	kmstest.OK(t, err)
	stripped, overlay := filepath.Join(t.TempDir(), "recipes_test.go"), filepath.Join(t.TempDir(), "overlay.json")
	kmstest.OK(t, os.WriteFile(stripped, regexp.MustCompile(`(?m)^.*// handling$`).ReplaceAll(source, nil), 0o600))
	replace, err := json.Marshal(map[string]any{"Replace": map[string]string{goRecipes: stripped}})
	kmstest.OK(t, err)
	kmstest.OK(t, os.WriteFile(overlay, replace, 0o600))

	out, _ := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-overlay", overlay,
		"-run", "^Test(RegionOutage|Throttling|LostCreateKeyResponse|WaitForReplica)$", filepath.Dir(goRecipes)).CombinedOutput()
	for _, failure := range []string{"unreadable during the outage", "the client gave up", "has 2 keys", "the replica is not usable"} {
		if !strings.Contains(string(out), failure) {
			t.Errorf("no recipe failed with %q:\n%s", failure, out)
		}
	}
}

func TestRecipesAreShort(t *testing.T) {
	source, err := os.ReadFile(goRecipes)
	kmstest.OK(t, err)
	recipes := regexp.MustCompile(`(?ms)^func (Test\w+).*?^}`).FindAllStringSubmatch(string(source), -1)
	if len(recipes) != 6 {
		t.Errorf("found %d recipes, want 6", len(recipes))
	}
	for _, r := range recipes {
		if lines := strings.Count(r[0], "\n") + 1; lines > 20 {
			t.Errorf("%s has %d lines, want at most 20", r[1], lines)
		}
	}
}

func TestManualShowsCurrentRecipes(t *testing.T) {
	page, err := os.ReadFile("../../docs/testing.md")
	kmstest.OK(t, err)
	recipes, err := filepath.Glob("../examples/python/recipes/*.py")
	kmstest.OK(t, err)
	if len(recipes) == 0 {
		t.Fatal("found no Python recipes")
	}
	for _, name := range recipes {
		recipe, err := os.ReadFile(name)
		kmstest.OK(t, err)
		linked := strings.Contains(string(page), "/"+filepath.Base(name)+")")
		if !linked && !strings.Contains(string(page), string(recipe)) {
			t.Errorf("docs/testing.md neither links to %s nor shows its current text", name)
		}
	}
}
