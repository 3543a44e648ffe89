package metrics_test

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/cluster/metrics"
	"github.com/meridian-kms/meridian/region/layout"
)

// reference is the manual page that lists the metrics. Package integration checks it against real nodes.
const reference = "../../docs/metrics.md"

// grafanaDashboard holds the fields of the dashboard's JSON that the tests check.
type grafanaDashboard struct {
	Title  string
	Panels []struct {
		ID          int
		Type, Title string
		Description string
		GridPos     struct{ H, W, X, Y int }
		Targets     []struct{ Expr, LegendFormat string }
	}
	Templating struct {
		List []struct{ Name, Query string }
	}
}

// TestDashboardNamesMetricsThatExist checks that the dashboard queries only documented metrics, and
// that its panels have descriptions and do not overlap.
func TestDashboardNamesMetricsThatExist(t *testing.T) {
	text, err := os.ReadFile(reference)
	if err != nil {
		t.Fatal(err)
	}
	var b grafanaDashboard
	if err := json.Unmarshal([]byte(metrics.Dashboard()), &b); err != nil {
		t.Fatal(err)
	}
	exists := func(name string) bool {
		for _, suffix := range []string{"", "_bucket", "_sum", "_count"} {
			if base, ok := strings.CutSuffix(name, suffix); ok && strings.Contains(string(text), "| `"+base+"` |") {
				return true
			}
		}
		return false
	}
	names := regexp.MustCompile(`meridian_[a-z_]+`)
	used, ids := []string{}, []int{}
	taken := map[[2]int]string{} // panel title by occupied grid cell
	for _, p := range b.Panels {
		if p.Title == "" || slices.Contains(ids, p.ID) {
			t.Errorf("panel %d %q: missing title or duplicate ID", p.ID, p.Title)
		}
		ids = append(ids, p.ID)
		for x := range p.GridPos.W {
			for y := range p.GridPos.H {
				cell := [2]int{p.GridPos.X + x, p.GridPos.Y + y}
				if other := taken[cell]; other != "" || cell[0] >= 24 {
					t.Fatalf("panel %q overlaps %q or lies outside the grid", p.Title, other)
				}
				taken[cell] = p.Title
			}
		}
		if p.Type == "row" {
			continue
		}
		if len(p.Targets) == 0 || p.Description == "" {
			t.Errorf("panel %q has no query or no description", p.Title)
		}
		for _, target := range p.Targets {
			found := names.FindAllString(target.Expr, -1)
			if len(found) == 0 && !strings.Contains(target.Expr, "process_") {
				t.Errorf("panel %q: no metric in %s", p.Title, target.Expr)
			}
			if strings.Count(target.Expr, "(") != strings.Count(target.Expr, ")") || strings.Count(target.Expr, "{") != strings.Count(target.Expr, "}") {
				t.Errorf("panel %q: unbalanced: %s", p.Title, target.Expr)
			}
			used = append(used, found...)
		}
	}
	for _, v := range b.Templating.List {
		used = append(used, names.FindAllString(v.Query, -1)...)
	}
	for _, name := range used {
		if !exists(name) {
			t.Errorf("the dashboard names %s, which is not in %s", name, reference)
		}
	}
	slices.Sort(used)
	if n := len(slices.Compact(used)); n < 30 {
		t.Errorf("the dashboard shows %d metrics", n)
	}
}

// TestScrapeConfig checks that every process is scraped once, except remote nodes that listen only
// on loopback.
func TestScrapeConfig(t *testing.T) {
	file := &layout.Cluster{Host: "127.0.0.1", Port: 4600, Regions: []layout.Region{
		{Name: "us-east-1", Nodes: []layout.Node{{KMS: "127.0.0.1:4611"}, {KMS: "127.0.0.1:4612"}}},
		{Name: "eu-west-1", Nodes: []layout.Node{{KMS: "127.0.0.1:4621"}, {KMS: "far.example.com:4620", Remote: true}, {KMS: "127.0.0.1:4620", Remote: true}}},
	}}
	var config struct {
		Jobs []struct {
			Name    string                       `yaml:"job_name"`
			Statics []struct{ Targets []string } `yaml:"static_configs"`
		} `yaml:"scrape_configs"`
	}
	if err := yaml.Unmarshal([]byte(metrics.ScrapeConfig(file)), &config); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, job := range config.Jobs {
		for _, s := range job.Statics {
			for _, target := range s.Targets {
				got = append(got, job.Name+" "+target)
			}
		}
	}
	want := []string{
		"meridian-front 127.0.0.1:4600", "meridian-nodes 127.0.0.1:4611", "meridian-nodes 127.0.0.1:4612", "meridian-nodes 127.0.0.1:4621",
		"meridian-nodes far.example.com:4620",
	}
	if !slices.Equal(got, want) {
		t.Errorf("scrapes %q, want %q", got, want)
	}
}

// TestAlertsNameMetricsThatExist checks that each alert rule has a severity and description, and
// queries only documented metrics.
func TestAlertsNameMetricsThatExist(t *testing.T) {
	text, err := os.ReadFile(reference)
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Groups []struct {
			Rules []struct {
				Alert, Expr         string
				Labels, Annotations map[string]string
			}
		}
	}
	if err := yaml.Unmarshal([]byte(metrics.Alerts()), &file); err != nil {
		t.Fatal(err)
	}
	rules := 0
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			rules++
			for field, value := range map[string]string{
				"name":        r.Alert,
				"severity":    r.Labels["severity"],
				"summary":     r.Annotations["summary"],
				"description": r.Annotations["description"],
			} {
				if value == "" {
					t.Errorf("alert %+v has no %s", r, field)
				}
			}
			for _, name := range regexp.MustCompile(`meridian_[a-z_]+`).FindAllString(r.Expr, -1) {
				if !strings.Contains(string(text), "| `"+name+"` |") {
					t.Errorf("%s names %s, which is not in %s", r.Alert, name, reference)
				}
			}
		}
	}
	if rules < 5 {
		t.Errorf("%d rules", rules)
	}
}
