package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestReliabilityTable checks that each failure in TESTING.md cites tests and make targets that exist.
func TestReliabilityTable(t *testing.T) {
	evidence := failureTable(t, "TESTING.md")
	if len(evidence) < 20 {
		t.Errorf("only %d rows", len(evidence))
	}

	for failure, tests := range evidence {
		citations := regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(tests, -1)
		if len(citations) == 0 {
			t.Errorf("TESTING.md cites no test, make target or command for %q", failure)
		}
		for _, citation := range citations {
			if kind, found := exists(t, citation[1]); !found {
				t.Errorf("%s: no such %s", citation[1], kind)
			}
		}
	}
}

// failureTable returns the last cell of each row in a page's table of failures, keyed by the first.
func failureTable(t *testing.T, page string) map[string]string {
	t.Helper()
	_, table, begins := strings.Cut(readFile(t, page), "<!-- nemeses -->\n")
	table, _, ends := strings.Cut(table, "<!-- /nemeses -->")
	if !begins || !ends {
		t.Fatalf("%s has no table between <!-- nemeses --> and <!-- /nemeses -->", page)
	}

	rows := map[string]string{}
	for _, row := range strings.Split(strings.TrimSpace(table), "\n")[2:] {
		cells := strings.Split(row, "|")
		if len(cells) != 5 {
			t.Fatalf("%s: want three cells: %s", page, row)
		}
		rows[strings.TrimSpace(cells[1])] = strings.TrimSpace(cells[3])
	}
	return rows
}

// exists reports whether a cited test ("dir: TestName") or make target ("make name") exists. Any
// other citation must be a meridian command.
func exists(t *testing.T, name string) (kind string, found bool) {
	t.Helper()
	if strings.HasPrefix(name, "make ") {
		return "target", makeCommandExists(t, name)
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
