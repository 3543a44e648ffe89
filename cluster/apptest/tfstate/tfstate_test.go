package tfstate

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/tfguard"
	"github.com/meridian-kms/meridian/internal/sizetest"
)

const (
	createdKey = "11111111-1111-4111-8111-111111111111"
	ofTest     = `{"resources": [{"arn": "arn:aws:kms:us-east-1:111122223333:key/` + createdKey + `"}]}`
	ofUser     = `{"resources": [{"arn": "arn:aws:kms:us-east-1:000000000000:key/22222222-2222-4222-8222-222222222222"}]}`
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
}

// wantText checks a file's contents. An empty want stands for a missing file.
func wantText(t *testing.T, path, want string) {
	t.Helper()
	if got, _ := os.ReadFile(path); string(got) != want {
		t.Errorf("%s has %q, want %q", path, got, want)
	}
}

func inProject(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "project")
	write(t, filepath.Join(dir, "deploy.sh"), "cd ../outside && terraform apply")
	t.Chdir(dir)
}

func TestUsersStatesAreLocked(t *testing.T) {
	sizetest.Needs(t, "python3")
	inProject(t)
	states := []string{"terraform.tfstate", "a/b/terraform.tfstate.d/dev/terraform.tfstate", "../outside/old.tfstate"}
	for _, path := range states {
		write(t, path, ofUser)
	}
	canLock := func(path string) bool {
		const script = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
		return exec.CommandContext(t.Context(), "python3", "-S", "-c", script, path).Run() == nil
	}

	g := Protect([]string{"sh", "deploy.sh"})
	must(t, g.Reset()) // a program that touches no state goes on
	for _, path := range states {
		if canLock(path) {
			t.Errorf("another process can lock %s", path)
		}
	}
	must(t, g.Close())
	if !canLock(states[0]) {
		t.Error("Close has not released the lock")
	}
}

func TestRemovedStateIsPutBack(t *testing.T) {
	const path = "terraform.tfstate"
	inProject(t)
	write(t, path, ofUser)
	g := Protect(nil)
	must(t, os.Remove(path))
	if err := g.Close(); !errors.Is(err, tfguard.ErrUsersState) {
		t.Errorf("got %v, want %v", err, tfguard.ErrUsersState)
	}
	wantText(t, path, ofUser)
}

func TestChangedStateIsNotOverwritten(t *testing.T) {
	const path, edited = "terraform.tfstate", `{"serial": 8}`
	inProject(t)
	write(t, path, ofUser)
	g := Protect(nil)
	write(t, path, edited)
	if err := g.Reset(); !errors.Is(err, ErrChangedState) {
		t.Errorf("got %v, want %v", err, ErrChangedState)
	}
	must(t, g.Close())

	wantText(t, path, edited)
	copies, err := filepath.Glob(path + ".*")
	must(t, err)
	if len(copies) != 1 {
		t.Fatalf("got the copies %q, want one", copies)
	}
	wantText(t, copies[0], ofUser)
}

func TestOnlyStatesOfTheTestAreRemoved(t *testing.T) {
	inProject(t)
	write(t, "tested/main.tf", "")
	write(t, "real/main.tf", "")
	g := Protect(nil)
	g.KeyCreated(createdKey)
	write(t, "tested/terraform.tfstate", ofTest)
	write(t, "real/terraform.tfstate", "") // the user's Terraform is starting
	must(t, g.Reset())
	write(t, "real/terraform.tfstate", ofUser)
	must(t, g.Reset())
	wantText(t, "tested/terraform.tfstate", "")

	write(t, "tested/terraform.tfstate", `{"resources": [{"type": "random_id"}]}`) // a run that failed early
	write(t, "tested/terraform.tfstate.backup", `{"resources": [{"type": "random_id"}]}`)
	must(t, g.Close())
	wantText(t, "tested/terraform.tfstate", "")
	wantText(t, "tested/terraform.tfstate.backup", "")
	wantText(t, "real/terraform.tfstate", ofUser)
}

func TestEmptyStateIsRemovedWithoutClaimingItsPath(t *testing.T) {
	const path = "terraform.tfstate"
	inProject(t)
	g := Protect([]string{"terraform", "apply"})
	write(t, path, `{"lineage": "a", "resources": [], "outputs": {}}`)
	write(t, path+backupSuffix, ofUser)
	must(t, g.Reset())
	wantText(t, path, "")
	wantText(t, path+backupSuffix, ofUser)

	write(t, path, ofUser)
	must(t, g.Close())
	wantText(t, path, ofUser)
}

func TestUnknownStateThatIsUsedAgainStopsOnlyTerraform(t *testing.T) {
	const (
		path   = "terraform.tfstate"
		format = `{"lineage": %q, "serial": %d, "resources": [{"type": "aws_kms_alias"}]}`
	)
	for name, tc := range map[string]struct {
		command, lineage string
		serial           int
		want             error
	}{
		"used again":         {"terraform", "a", 2, ErrLeftState},
		"untouched":          {"terraform", "a", 1, nil},
		"removed by --setup": {"terraform", "b", 2, nil},
		"another program":    {"pytest", "a", 2, nil},
	} {
		inProject(t)
		g := Protect([]string{tc.command})
		write(t, path, fmt.Sprintf(format, "a", 1))
		must(t, g.Reset())

		second := fmt.Sprintf(format, tc.lineage, tc.serial)
		write(t, path, second)
		if err := g.Close(); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
		wantText(t, path, second)
	}
}

func TestStateThatBackendNamesIsRestored(t *testing.T) {
	for name, tc := range map[string]struct{ config, text, state string }{
		"HCL":  {"m/main.tf", `terraform { backend "local" { path = "../../s/prod.json" } }`, "../s/prod.json"},
		"JSON": {"main.tf.json", `{"backend": {"local": {"workspace_dir": "../s"}}}`, "../s/dev/terraform.tfstate"},
		"init": {initFile, `{"backend": {"type": "local", "config": {"path": "../s/a.tfstate"}}}`, "../s/a.tfstate"},
	} {
		t.Run(name, func(t *testing.T) {
			inProject(t)
			write(t, tc.config, tc.text)
			files := []string{tc.state, tc.state + backupSuffix}
			for _, path := range files {
				write(t, path, ofUser)
			}
			g := Protect(nil)
			for _, path := range files {
				must(t, os.Remove(path))
			}

			if err := g.Close(); !errors.Is(err, tfguard.ErrUsersState) {
				t.Errorf("got %v, want %v", err, tfguard.ErrUsersState)
			}
			for _, path := range files {
				wantText(t, path, ofUser)
			}
		})
	}
}
