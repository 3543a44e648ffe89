package survival

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/apptest/internal/command"
)

// TestJanitorRemovesWhatARunLeft ends the janitor's input, as the death of the run's process does.
func TestJanitorRemovesWhatARunLeft(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "meridian-chaos-1")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	p, err := command.Start([]string{"sleep", "3600"}, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	updates := fmt.Sprintf(`{"Dir": %q} {"Dir": %[1]q, "Groups": [%d]} {"Di`, dir, p.Group())
	if err := Janitor(t.Context(), strings.NewReader(updates)); err != nil {
		t.Error(err)
	}
	if exit := p.Wait(t.Context(), time.Minute); exit.TimedOut {
		t.Error("the command survived")
	}
	if _, err := os.Stat(dir); err == nil {
		t.Error("the directory remains")
	}
	if Janitor(t.Context(), strings.NewReader(fmt.Sprintf(`{"Dir": %q}`, filepath.Dir(dir)))) == nil {
		t.Error("the janitor accepted another directory")
	}
}
