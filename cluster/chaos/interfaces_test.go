package chaos

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/base/rules"
	"github.com/meridian-kms/meridian/cluster/scenario"
)

func contentOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestOtherInterfacesMatch compares the table of faults with the commands, the control API and scenarios.
// It reads the CLI reference and the OpenAPI document, which other tests keep equal to the code.
func TestOtherInterfacesMatch(t *testing.T) {
	reference := contentOf(t, "../../docs/cli.md")
	var api struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal([]byte(contentOf(t, "../internal/server/controlapi/openapi.json")), &api); err != nil {
		t.Fatal(err)
	}
	for _, s := range kindSpecs() {
		command, flag, _ := strings.Cut(s.command, " --")
		_, help, exists := strings.Cut(reference, "### meridian "+command+"\n")
		help, _, _ = strings.Cut(help, "\n### ")
		hasFlag := flag == "" || strings.Contains(help, "--"+flag)
		if s.command != "" && (!exists || !hasFlag) {
			t.Errorf("%s: there is no command `meridian %s`", s.kind, s.command)
		}
		if s.command == "rule add" && !slices.Contains(rules.Effects(), rules.Effect(s.kind)) {
			t.Errorf("%s is not an effect of fault rules", s.kind)
		}
		method, path, _ := strings.Cut(s.route, " ")
		if s.route != "" && api.Paths[path][strings.ToLower(method)] == nil {
			t.Errorf("%s: the control API has no route %s", s.kind, s.route)
		}
		for _, name := range append([]string{string(s.kind)}, s.aliases...) {
			if s.command == "" && strings.Contains(reference, "### meridian "+name+"\n") {
				t.Errorf("%s: the table omits the command `meridian %s`", s.kind, name)
			}
			step := name + stepArguments(s)
			_, err := scenario.Parse("t.txt", "title t\n"+step)
			redirected := err != nil && strings.Contains(err.Error(), "use a schedule")
			if (s.step && err != nil) || (!s.step && !redirected) {
				t.Errorf("the scenario step %q: %v", step, err)
			}
		}
	}
}

// stepArguments returns the targets and arguments of a fault as a schedule spells them, without a duration.
func stepArguments(s kindSpec) string {
	f := Fault{Kind: s.kind, Places: []string{"us-east-1", "eu-west-1"}[:s.places], By: time.Minute, P: 0.5}
	arguments := strings.TrimPrefix(f.String(), string(s.kind))
	if s.kind == Flap {
		return arguments + " 3"
	}
	return arguments
}

// TestTableHasTheFaultsOfOtherInterfaces fails when a network fault or an effect of rules is added
// elsewhere, but not to the table.
func TestTableHasTheFaultsOfOtherInterfaces(t *testing.T) {
	var names []string
	declaration := regexp.MustCompile(`(?m)^\t\w+ +(?:Fault)?Kind = "(.+?)"`)
	for _, path := range []string{"../../region/fault/table.go", "../scenario/world/world.go"} {
		found := declaration.FindAllStringSubmatch(contentOf(t, path), -1)
		if len(found) == 0 {
			t.Errorf("%s no longer declares the network faults", path)
		}
		for _, match := range found {
			names = append(names, match[1])
		}
	}
	for _, effect := range rules.Effects() {
		if effect != rules.StaleRead && effect != rules.ShortPage { // these alter a response's contents
			names = append(names, string(effect))
		}
	}
	if _, err := ParseKinds(names); err != nil {
		t.Error(err)
	}
}

func TestSchedulesAcceptOtherSpellings(t *testing.T) {
	for line, want := range map[string]string{
		"1s partition a b for 2s": "cut a b for 2s",
		"1s clock advance 2h":     "clock ahead 2h0m0s",
		"1s wipe broker for 1s":   "wipe-broker for 1s",
	} {
		s, err := ParseSchedule(line)
		if err != nil || s[0].String() != want {
			t.Errorf("%s: got %v, %v", line, s, err)
		}
	}
}

func TestCorruptRejectsUnknownFile(t *testing.T) {
	if _, err := ParseSchedule("1s corrupt a/1 file wal"); err == nil || !strings.Contains(err.Error(), "raft-log") {
		t.Errorf("got %v, want the valid files", err)
	}
}
