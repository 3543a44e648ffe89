package cli

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// TestDeployedCommands checks that the deployment manifests use only valid commands and flags.
func TestDeployedCommands(t *testing.T) {
	found := map[string]int{} // number of commands, by file extension
	run := func(file string, args []string) {
		found[filepath.Ext(file)]++
		cmd, rest, err := (&app{out: io.Discard, err: io.Discard, env: os.Getenv}).root().Find(args)
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err == nil && cmd.Args != nil {
			err = cmd.Args(cmd, cmd.Flags().Args())
		}
		if err != nil || !cmd.Runnable() {
			t.Errorf("%s runs meridian %q: %v", file, args, err)
		}
	}
	read := func(file string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		switch filepath.Ext(file) {
		case ".yaml":
			text, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			for d := yaml.NewDecoder(bytes.NewReader(text)); ; {
				var document any
				if err := d.Decode(&document); errors.Is(err, io.EOF) {
					return nil
				} else if err != nil {
					return err
				}
				manifestCommands(document, func(args []string) { run(file, args) })
				// Kustomize generates selectors for StatefulSets and Services, but for a
				// PodDisruptionBudget it only extends an existing one.
				object, _ := document.(map[string]any)
				if spec, _ := object["spec"].(map[string]any); object["kind"] == "PodDisruptionBudget" && spec["selector"] == nil {
					t.Errorf("%s: a budget without a selector protects no pod", file)
				}
			}
		case ".service", ".md":
			text, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			for line := range strings.Lines(string(text)) {
				if line, ok := strings.CutPrefix(line, "COMMAND="); ok { // a line of the systemd unit's environment file
					run(file, strings.Fields(line))
				}
			}
		}
		return nil
	}
	err := filepath.WalkDir("../../cluster/deploy", read)
	if err != nil || found[".yaml"] < 9 || found[".md"] < 2 { // seven Compose services and two Kubernetes pod templates
		t.Errorf("too few commands found (%v), or error: %v", found, err)
	}
}

// manifestCommands calls found for each meridian command line in a Kubernetes or Compose document.
// Compose splits the line into entrypoint and command.
func manifestCommands(v any, found func(args []string)) {
	switch v := v.(type) {
	case []any:
		for _, e := range v {
			manifestCommands(e, found)
		}
	case map[string]any:
		var line []string
		for _, part := range []string{"entrypoint", "command"} {
			words, _ := v[part].([]any)
			for _, w := range words {
				s, _ := w.(string)
				line = append(line, s)
			}
		}
		if len(line) > 0 && line[0] == "/bin/meridian" {
			found(line[1:])
		}
		for _, e := range v {
			manifestCommands(e, found)
		}
	}
}

// `docker compose up --wait` takes the coordinator's health check as proof that the cluster serves.
func TestComposeHealthCheckNeedsEveryRegion(t *testing.T) {
	text, err := os.ReadFile("../../cluster/deploy/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var compose struct {
		Services map[string]struct{ Healthcheck struct{ Test []string } }
	}
	if err := yaml.Unmarshal(text, &compose); err != nil {
		t.Fatal(err)
	}
	f := newKeyFixture(t)
	check := compose.Services["home"].Healthcheck.Test[2:] // after CMD and the binary
	check = append(check, "--data", f.data)                // overrides the container's directory

	runWithEnv(nil, check...).want(t, 0, "")
	runWithEnv(nil, "stop", "eu-west-1", "--data", f.data).want(t, 0, "")
	if r := runWithEnv(nil, check...); r.code == 0 {
		t.Errorf("meridian %q passes while a Region is stopped", check)
	}
}
