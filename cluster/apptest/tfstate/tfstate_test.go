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

func protect(t *testing.T, commands ...string) *Guard {
	t.Helper()
	g, err := Protect(commands)
	must(t, err)
	return g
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

	g := protect(t, "sh", "deploy.sh")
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
	g := protect(t)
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
	g := protect(t)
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
	g := protect(t)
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

// The user applies the tested module itself between two runs.
func TestUsersKeysStayAtPathOfTheTest(t *testing.T) {
	const path = "terraform.tfstate"
	for resource, stays := range map[string]bool{
		`"mode": "managed", "type": "aws_kms_key"`:                             true,
		`"mode": "managed", "type": "aws_kms_replica_external_key"`:            true,
		`"mode": "managed", "type": "aws_kms_key", "id": "` + createdKey + `"`: false,
		`"mode": "managed", "type": "aws_kms_alias"`:                           false,
		`"mode": "managed", "type": "tls_private_key"`:                         false,
		`"mode": "data", "type": "aws_kms_key"`:                                false,
	} {
		inProject(t)
		g := protect(t, "terraform", "apply")
		g.KeyCreated(createdKey)
		write(t, path, ofTest)
		must(t, g.Reset())

		write(t, path, `{"resources": [{`+resource+`}]}`)
		must(t, g.Close())
		if _, err := os.Stat(path); (err == nil) != stays {
			t.Errorf("%s: the state stays: %t, want %t", resource, err == nil, stays)
		}
	}
}

func TestReachableRemoteStateIsRejected(t *testing.T) {
	type files = map[string]string
	const (
		overHTTP = "terraform {\n  backend \"http\" {\n    address = \"http://states.example.com\"\n  }\n}"
		inS3     = "terraform {\n  backend \"s3\" {\n    bucket = \"states\"\n%s  }\n}"
		local    = `terraform { backend "local" {} }`
	)
	initialized := func(kind, config string) string {
		return fmt.Sprintf(`{"backend": {"type": %q, "config": {%s}}}`, kind, config)
	}
	for name, tc := range map[string]struct {
		files    files
		rejected bool
	}{
		"declared":            {files{"main.tf": overHTTP}, true},
		"named by the script": {files{"../outside/main.tf": overHTTP}, true},
		"another module":      {files{"prod/main.tf": overHTTP}, false},
		"cloud":               {files{"main.tf": "terraform {\n  cloud {\n  }\n}"}, true},
		"commented out":       {files{"main.tf": "terraform {\n  # backend \"http\" {}\n}"}, false},
		"overridden":          {files{"override.tf": local, "versions.tf": overHTTP}, false},
		"Amazon S3":           {files{"main.tf": fmt.Sprintf(inS3, "")}, false},
		"S3 endpoint":         {files{"main.tf": fmt.Sprintf(inS3, "endpoints = { s3 = \"http://minio\" }\n")}, true},

		"initialized":              {files{initFile: initialized("pg", "")}, true},
		"initialized as local":     {files{initFile: initialized("local", ""), "main.tf": overHTTP}, false},
		"initialized, Amazon S3":   {files{initFile: initialized("s3", `"endpoint": null, "endpoints": null`)}, false},
		"initialized, S3 endpoint": {files{initFile: initialized("s3", `"endpoints": {"s3": "http://minio"}`)}, true},
	} {
		inProject(t)
		for path, text := range tc.files {
			write(t, path, text)
		}
		must(t, protect(t, "pytest").Close()) // another program may run in a module's directory
		if _, err := Protect([]string{"sh", "deploy.sh"}); errors.Is(err, tfguard.ErrUsersState) != tc.rejected {
			t.Errorf("%s: got %v, want rejected: %t", name, err, tc.rejected)
		}
	}
}

func TestEmptyStateIsRemovedWithoutClaimingItsPath(t *testing.T) {
	const path = "terraform.tfstate"
	inProject(t)
	g := protect(t, "terraform", "apply")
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
		g := protect(t, tc.command)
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
			g := protect(t)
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
