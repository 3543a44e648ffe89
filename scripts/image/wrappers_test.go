package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// installWrappers copies the full image's scripts into a new directory, which stands in for the image's root.
// Its AWS CLI prints the configuration file and the arguments that it gets.
func installWrappers(t *testing.T) (root string) {
	t.Helper()
	root = t.TempDir()
	rebase := strings.NewReplacer("/usr/", root+"/usr/", "/etc/floci/init", root+"/etc/floci/init")
	files := map[string]string{"usr/bin/aws": "#!/bin/sh\necho \"config=$AWS_CONFIG_FILE $*\"\n"}
	for _, name := range []string{"aws", "awslocal", "is-floci-setup"} {
		text, err := os.ReadFile(filepath.Join("full", name))
		if err != nil {
			t.Fatal(err)
		}
		files["usr/local/bin/"+name] = rebase.Replace(string(text))
	}
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func TestBinaryArgumentsFollowTheEmulator(t *testing.T) {
	const (
		raw   = "config= --endpoint-url http://localhost:4566 --cli-binary-format raw-in-base64-out kms"
		floci = "config=/etc/floci/aws/config --endpoint-url http://localhost:4566 kms"
	)
	for _, tc := range []struct{ env, dir, command, want string }{
		{"", "", "aws", "config= kms"},
		{"", "", "awslocal", raw},
		{"MINISTACK_REGION=eu-west-1 FLOCI_HOSTNAME=", "", "awslocal", raw},
		{"FLOCI_HOSTNAME=floci", "", "awslocal", floci},
		{"", "etc/floci/init", "awslocal", floci},
		{"", "etc/floci/init", "aws", "config=/etc/floci/aws/config kms"},
		{"AWS_CONFIG_FILE=/own", "etc/floci/init", "aws", "config=/own kms"},
	} {
		root := installWrappers(t)
		if err := os.MkdirAll(filepath.Join(root, tc.dir), 0o755); err != nil {
			t.Fatal(err)
		}
		bin := filepath.Join(root, "usr/local/bin")
		cmd := exec.CommandContext(t.Context(), filepath.Join(bin, tc.command), "kms")
		cmd.Env = append(strings.Fields(tc.env), "HOME="+root, "PATH="+bin+":"+os.Getenv("PATH"))
		out, err := cmd.CombinedOutput()
		if got := strings.TrimSpace(string(out)); err != nil || got != tc.want {
			t.Errorf("%+v: got %q, error %v", tc, got, err)
		}
	}
}
