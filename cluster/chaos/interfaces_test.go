package chaos

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
	"github.com/meridian-kms/meridian/cluster/internal/faults/rules"
	"github.com/meridian-kms/meridian/cluster/study/scenario"
)

func contentOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestDeclaredFaultsAreImplemented checks each kind in the places where it is declared to be available. Package cli
// checks the commands.
func TestDeclaredFaultsAreImplemented(t *testing.T) {
	for _, s := range faultspec.All() {
		if s.In.Has(faultspec.AnySchedule) != (injectFuncOf(s) != nil) {
			t.Errorf("injectFuncOf disagrees that %s is available %s", s.Name, s.In)
		}
		places := []string{"us-east-1", "eu-west-1"}[:s.Targets.Min]
		step := Fault{Kind: Kind(s.Name), Places: places, By: time.Minute, P: 0.5, Count: 3}.String()
		_, err := scenario.Parse("t.txt", "title t\n"+step)
		redirected := err != nil && strings.Contains(err.Error(), "available only "+s.In.String())
		if isStep := s.In.Has(faultspec.Scenario); (isStep && err != nil) || (!isStep && !redirected) {
			t.Errorf("the scenario step %q: %v", step, err)
		}
	}
}

// TestTableHasTheFaultsOfOtherInterfaces fails when a network fault or an effect of rules is added
// elsewhere, but not to the table.
func TestTableHasTheFaultsOfOtherInterfaces(t *testing.T) {
	var names []string
	declaration := regexp.MustCompile(`(?m)^\t\w+ +(?:Fault)?Kind = "(.+?)"`)
	for _, path := range []string{"../../region/peer/fault/table.go", "../study/scenario/world/world.go"} {
		found := declaration.FindAllStringSubmatch(contentOf(t, path), -1)
		if len(found) == 0 {
			t.Errorf("%s no longer declares the network faults", path)
		}
		for _, match := range found {
			names = append(names, match[1])
		}
	}
	for _, effect := range rules.Effects() {
		names = append(names, string(effect))
	}
	for _, name := range names {
		if faultspec.Lookup(name).Name == "" {
			t.Errorf("package faultspec lacks %s", name)
		}
	}
}

func TestSchedulesAcceptOtherSpellings(t *testing.T) {
	for line, want := range map[string]string{
		"1s partition a b for 2s":                                      "cut a b for 2s",
		"1s clock advance 2h":                                          "clock ahead 2h0m0s",
		"1s delay a b --latency 2000ms --jitter 0s --for 1s":           "delay a b by 2s --jitter 0s for 1s",
		"1s lag set --latency 0s --for 1s":                             "lag by 0s for 1s",
		"1s rule add latency --latency '{uniform: [1s, 2s]}' --for 1s": "latency by '{uniform: [1s, 2s]}' for 1s",
		"1s wipe broker for 1s":                                        "wipe-broker for 1s",
	} {
		s, err := ParseSchedule(line)
		if err != nil || s[0].String() != want {
			t.Errorf("ParseSchedule(%q) = %v, %v; want %q", line, s, err, want)
		}
	}
}

func TestCorruptRejectsUnknownFile(t *testing.T) {
	if _, err := ParseSchedule("1s corrupt a/1 file wal"); err == nil || !strings.Contains(err.Error(), "raft-log") {
		t.Errorf("got %v, want the valid files", err)
	}
}
