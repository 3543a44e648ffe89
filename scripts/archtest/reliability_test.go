package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestReliabilityTable checks the fault table in docs/reliability.md: each row must state a
// guarantee and cite evidence, and every cited test and make target must exist.
func TestReliabilityTable(t *testing.T) {
	text, err := os.ReadFile("../../docs/reliability.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, begins := strings.Cut(string(text), "<!-- nemeses -->\n")
	table, _, ends := strings.Cut(table, "<!-- /nemeses -->")
	if !begins || !ends {
		t.Fatal("docs/reliability.md has no table between <!-- nemeses --> and <!-- /nemeses -->")
	}
	targets, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	rows := strings.Split(strings.TrimSpace(table), "\n")[2:]
	if len(rows) < 20 {
		t.Errorf("only %d rows", len(rows))
	}
	for _, row := range rows {
		cells := strings.Split(row, "|")
		if len(cells) != 5 || strings.TrimSpace(cells[2]) == "" {
			t.Errorf("want three cells, with a guarantee in the second: %s", row)
			continue
		}
		citations := regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[3], -1)
		if len(citations) == 0 {
			t.Errorf("row cites no test, make target or command: %s", row)
		}
		for _, citation := range citations {
			if kind, found := exists(t, citation[1], string(targets)); !found {
				t.Errorf("%s: no such %s", citation[1], kind)
			}
		}
	}
}

// exists reports whether a cited test ("dir: TestName") or make target ("make name") exists. Any
// other citation must be a meridian command.
func exists(t *testing.T, name, targets string) (kind string, found bool) {
	t.Helper()
	if target, ok := strings.CutPrefix(name, "make "); ok {
		return "target", strings.Contains(targets, "\n"+target+": ")
	}
	dir, test, ok := strings.Cut(name, ": ")
	if !ok {
		return "command", strings.HasPrefix(name, "meridian ")
	}
	files, err := filepath.Glob(filepath.Join("../..", dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(text), "\nfunc "+test+"(") {
			return "test", true
		}
	}
	return "test", false
}
