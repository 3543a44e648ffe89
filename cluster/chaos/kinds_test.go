package chaos

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/faults/faultspec"
)

// TestManualListsEveryFault compares the table in docs/faults.md with the declarations.
func TestManualListsEveryFault(t *testing.T) {
	const path, begin, end = "../../docs/faults.md", "<!-- faults -->\n", "<!-- /faults -->"
	rows := []string{"| Fault | Available in | Effect |\n|---|---|---|\n"}
	for _, s := range faultspec.All() {
		var places []string
		for i, place := range []string{"CLI", "schedule", "simulation", "scenario"} {
			if s.In.Has(1 << i) {
				places = append(places, place)
			}
		}
		where := strings.Replace(strings.Join(places, ", "), "CLI, schedule, scenario", "all", 1)
		usage := strings.ReplaceAll(s.Usage(), "|", `\|`)
		if s.Lasts {
			usage += "`†"
		} else {
			usage += "`"
		}
		effect := strings.TrimSuffix(s.Effect+". "+s.Caveat, ". ")
		rows = append(rows, fmt.Sprintf("| `%s | %s | %s |\n", usage, where, effect))
	}
	table := strings.Join(rows, "")
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(page), begin)
	got, after, _ := strings.Cut(rest, end)
	if *update {
		if err := os.WriteFile(path, []byte(before+begin+table+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != table {
		t.Errorf("%s is out of date (regenerate with -update); its table should be:\n%s", path, table)
	}
}

func TestGenerateFaults(t *testing.T) {
	for _, kind := range append(Kinds(true), Pause) {
		s := GenerateFaults(3, threeRegions(), 2*time.Minute, []Kind{kind})
		if len(s) == 0 || slices.ContainsFunc(s, func(f Fault) bool { return f.Kind != kind }) {
			t.Errorf("the schedule for %s is:\n%s", kind, s)
		}
		again, err := ParseSchedule(s.String())
		if err != nil || !reflect.DeepEqual(s, again) {
			t.Errorf("the schedule does not round-trip (%v):\n%s%s", err, s, again)
		}
	}
	single := Shape{Regions: []string{"us-east-1"}, Nodes: 1}
	if s := GenerateFaults(3, single, time.Minute, []Kind{"corrupt", "skew", "hung-disk", "reelect", loseRegion, Drop}); len(s) > 0 {
		t.Errorf("a single node cannot survive:\n%s", s)
	}
}

func TestOnlyDegradingFaultsOverlapInARegion(t *testing.T) {
	shape := Shape{Regions: []string{"us-east-1"}, Nodes: 3}
	overlaps := map[Kind]bool{}
	s := GenerateFaults(3, shape, 5*time.Minute, []Kind{Isolate, "power-loss", skew, "slow-disk", "starve"})
	for i, f := range s[:len(s)-1] {
		if s[i+1].At < f.At+f.For {
			overlaps[f.Kind] = true
		}
	}
	if want := (map[Kind]bool{skew: true, "slow-disk": true, "starve": true}); !reflect.DeepEqual(overlaps, want) {
		t.Errorf("the next fault begins during %v, want %v", overlaps, want)
	}
}

func TestLoseRegionRejectsUnknownMode(t *testing.T) {
	_, err := ParseSchedule("1s lose-region us-east-1 mode hang for 1s")
	if err == nil || !strings.Contains(err.Error(), "promote, fence") {
		t.Errorf("got %v, want the valid modes", err)
	}
}

func TestParseKinds(t *testing.T) {
	all, err := ParseKinds([]string{"all"})
	if err != nil || !slices.Contains(all, Pause) || slices.Contains(all, "power-loss") {
		t.Errorf("all is %v, %v", all, err)
	}
	if _, err := ParseKinds([]string{"kill", "throtle"}); err == nil || !strings.Contains(err.Error(), "throttle?") {
		t.Errorf("got %v, want a suggestion", err)
	}
}

func TestOnlySimulatedPartitionsOverlapOtherNodeFaults(t *testing.T) {
	processes, simulated := new(nemesis), &nemesis{simulation: new(simulation)}
	kill := Fault{Kind: Kill, Places: []string{"us-east-1/1"}}
	isolate := Fault{Kind: Isolate, Places: []string{"us-east-1/2"}}
	got := [][]string{processes.locksOf(isolate), simulated.locksOf(isolate), simulated.locksOf(kill)}
	if want := [][]string{{"us-east-1"}, nil, {"us-east-1"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("the faults wait for %q, want %q", got, want)
	}
}
