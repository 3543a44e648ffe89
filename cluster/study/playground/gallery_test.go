package playground

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/cluster/compare"
)

var rewrite = flag.Bool("rewrite", false, "regenerate gallery.json and the figures in README.md and docs/compare.md")

// Inputs and outputs of the comparison gallery. The results for other KMS emulators come from
// `meridian compare -o json`, with their response texts removed.
const (
	gallery = "page/gallery.json"
	results = "../../compare/results"
	readme  = "../../../README.md"
	manual  = "../../../docs/compare.md"
	begin   = "<!-- results -->\n"
	end     = "<!-- /results -->"
)

type (
	// table is the schema of gallery.json.
	table struct {
		Endpoints []column `json:"endpoints"`
		Claims    []row    `json:"claims"`
	}
	column struct {
		Name string `json:"name"`
		Date string `json:"date,omitempty"` // date of the comparison run
	}
	row struct {
		compare.Claim
		Verdicts []compare.Verdict `json:"verdicts"` // one per endpoint; empty if the claim was not tested there
	}
)

// TestGallery checks that gallery.json and the figures in README.md and docs/compare.md are those
// that `meridian compare` prints. Meridian's verdicts come from its list of known differences, which
// cluster/test/sdktest checks against a running cluster.
func TestGallery(t *testing.T) {
	set, err := compare.Builtin()
	if err != nil {
		t.Fatal(err)
	}
	known, err := set.MeridianKnown()
	if err != nil {
		t.Fatal(err)
	}
	var report compare.Report
	for _, c := range set.Claims {
		verdict := compare.MatchesAWS
		if d, ok := known[c.ID]; ok {
			verdict = d.Verdict
		}
		report.Results = append(report.Results, compare.Result{Claim: *c, Verdict: verdict})
	}
	page := table{Endpoints: []column{{Name: "Meridian"}}}
	for _, result := range report.Counted() {
		page.Claims = append(page.Claims, row{result.Claim, []compare.Verdict{result.Verdict}})
	}
	others, err := filepath.Glob(filepath.Join(results, "*.json"))
	if err != nil || len(others) == 0 {
		t.Fatalf("no results: %v", err)
	}
	slices.Sort(others)
	for _, path := range others {
		var result struct {
			Date     string
			Verdicts map[string]compare.Verdict
		}
		if err := json.Unmarshal([]byte(content(t, path)), &result); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		page.Endpoints = append(page.Endpoints, column{strings.TrimSuffix(filepath.Base(path), ".json"), result.Date})
		for i := range page.Claims {
			c := &page.Claims[i]
			c.Verdicts = append(c.Verdicts, result.Verdicts[c.ID])
		}
	}
	want, err := json.Marshal(page)
	if err != nil {
		t.Fatal(err)
	}
	checkGolden(t, gallery, strings.ReplaceAll(string(want), `{"id":`, "\n"+`{"id":`)+"\n") // one claim per line
	before, rest, _ := strings.Cut(content(t, manual), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		t.Fatalf("%s has no %s…%s", manual, begin, end)
	}
	checkGolden(t, manual, before+begin+page.summaryTable()+end+after)

	text := replaceFigure(t, content(t, readme), `\d+ of \d+ claims match AWS`, report.Score())
	checkGolden(t, readme, text)
}

// replaceFigure replaces the text that matches pattern, which must be present.
func replaceFigure(t *testing.T, text, pattern, figure string) string {
	re := regexp.MustCompile(pattern)
	if !re.MatchString(text) {
		t.Errorf("%s has no figure of the form %q", readme, pattern)
	}
	return re.ReplaceAllLiteralString(text, figure)
}

// score returns how many claims an endpoint matches, of those that were run against it. As by default in
// `meridian compare`, an error message may differ.
func (table table) score(endpoint int) string {
	matches, run := 0, 0
	for _, c := range table.Claims {
		if c.Verdicts[endpoint] != "" {
			run++
		}
		if v := c.Verdicts[endpoint]; v == compare.MatchesAWS || v == compare.MessageDiffers {
			matches++
		}
	}
	return fmt.Sprintf("%d of %d", matches, run)
}

// checkGolden compares a file with the expected content, after writing that content if -rewrite is
// set.
func checkGolden(t *testing.T, path, want string) {
	if *rewrite {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if content(t, path) != want {
		t.Errorf("%s does not match the claims and results; regenerate it with\n\tgo test ./cluster/study/playground -run Gallery -args -rewrite", path)
	}
}

// summaryTable renders the Markdown table for docs/compare.md. For each subject and endpoint it
// counts the claims that match AWS exactly and those that differ only in wording.
func (table table) summaryTable() string {
	var b strings.Builder
	b.WriteString("| subject | claims |")
	for _, e := range table.Endpoints {
		fmt.Fprintf(&b, " %s |", e.Name)
	}
	b.WriteString("\n|---|---|" + strings.Repeat("---|", len(table.Endpoints)) + "\n")
	line := func(subject string, of func(row) bool) {
		claims, counts := 0, make([][2]int, len(table.Endpoints))
		for _, c := range table.Claims {
			if !of(c) {
				continue
			}
			claims++
			for i, v := range c.Verdicts {
				switch v {
				case compare.MatchesAWS:
					counts[i][0]++
				case compare.MessageDiffers:
					counts[i][1]++
				}
			}
		}
		fmt.Fprintf(&b, "| %s | %d |", subject, claims)
		for _, n := range counts {
			fmt.Fprintf(&b, " %d, %d |", n[0], n[1])
		}
		b.WriteString("\n")
	}
	last := ""
	for _, c := range table.Claims {
		if c.Subject != last {
			last = c.Subject
			line(last, func(r row) bool { return r.Subject == last })
		}
	}
	line("all", func(row) bool { return true })
	b.WriteString("| both, of the claims run | |")
	for i := range table.Endpoints {
		fmt.Fprintf(&b, " %s |", table.score(i))
	}
	b.WriteString("\n")
	return b.String()
}

func content(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
