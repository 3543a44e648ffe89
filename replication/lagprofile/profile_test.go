package lagprofile

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// TestPresets compares the quantiles of each built-in profile with a golden file.
func TestPresets(t *testing.T) {
	var b strings.Builder
	for _, name := range Presets() {
		p, err := Preset(name)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if p.Name != name {
			t.Errorf("the file of %s is called %q", name, p.Name)
		}
		fmt.Fprintf(&b, "%s: at most %v, a hand-off may take %v\n", name, p.Longest(), p.HandoffTimeout(30*time.Second))
		for _, c := range Classes() {
			if d, ok := p.Classes[c]; ok {
				fmt.Fprintf(&b, "  %-10s p1 %-8v p50 %-8v p99 %-9v %v\n", c, d.At(0.01), d.At(0.5), d.At(0.99), d)
			}
		}
		fmt.Fprintf(&b, "  %-10s p1 %-8v p50 %-8v p99 %v\n", "grants", p.Grants.At(0.01), p.Grants.At(0.5), p.Grants.At(0.99))
		for _, c := range LocalClasses()[1:] {
			if d, ok := p.LocalDelays()[c]; ok {
				fmt.Fprintf(&b, "  %-10s %v\n", c, d)
			}
		}
	}
	file := filepath.Join("testdata", "presets.txt")
	if *update {
		if err := os.WriteFile(file, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if b.String() != string(want) {
		t.Errorf("presets differ from %s; run with -update if that is meant:\n%s", file, b.String())
	}
}

func TestRotationDuration(t *testing.T) {
	const all = "rotation: 1s\nmrk-rotation: 2s\nimported-mrk-rotation: 3s"
	for _, c := range []struct {
		text string
		set  Class            // changed to 9s after parsing, if not empty
		want [4]time.Duration // in seconds: generated and imported, for one and then for several Regions
	}{
		{text: "name: none"},
		{text: "rotation: 1s", want: [4]time.Duration{1, 1, 1, 1}},
		{text: "rotation: 1s\nmrk-rotation: 0s", want: [4]time.Duration{1, 1, 0, 0}},
		{text: all, want: [4]time.Duration{1, 1, 2, 3}},
		{text: all, set: mrkRotation, want: [4]time.Duration{1, 1, 9, 3}},
		{text: all, set: rotation, want: [4]time.Duration{9, 9, 9, 9}},
	} {
		p, err := Parse([]byte(c.text))
		if err != nil {
			t.Fatal(err)
		}
		if c.set != "" {
			p = p.With(Link{}, false, c.set, Fixed(9*time.Second))
		}
		for i, want := range c.want {
			if got := p.RotationDuration("key", "1.1", i >= 2, i%2 == 1); got != want*time.Second {
				t.Errorf("%q, set %q: duration %d is %v, want %d s", c.text, c.set, i, got, want)
			}
		}
	}
}

func TestParseErrorsIncludeLine(t *testing.T) {
	for _, c := range []struct{ text, want string }{
		{"", "line 1: the file is empty"},
		{"name: x\nclases: {}\n", "line 2: a lag profile has no field \"clases\" (did you mean classes?)"},
		{"classes:\n  creation: soon\n", "line 2: must be a delay such as"},
		{"classes:\n  creation: -3s\n", "line 2: must be a delay such as"},
		{"classes:\n  creation: 200h\n", "line 2: must be a delay such as"},
		{"classes:\n  birth: 3s\n", "line 2: classes has no field \"birth\""},
		{"classes:\n  creation: {uniform: [3s, 1s]}\n", "line 2: uniform: delays must be in increasing order"},
		{"classes:\n  creation: {uniform: [3s]}\n", "line 2: uniform takes 2 delay(s), got 1"},
		{"classes:\n  creation: {uniform: [1s, 2s], constant: 3s}\n", "line 2: a distribution must have exactly one shape, got 2"},
		{"classes:\n  creation: {}\n", "line 2: a distribution must have exactly one shape, got 0"},
		{"classes:\n  creation: {exponential: 3s}\n", "line 2: exponential needs `most`"},
		{"classes:\n  creation: {lognormal: [0s, 1s], most: 9s}\n", "line 2: lognormal: the mean or median must be greater than 0s"},
		{"classes:\n  creation: {percentiles: {p50: 1s, p100: 2s}}\n", "line 2: percentiles needs 2 to 32 points"},
		{"classes:\n  creation: {percentiles: {p0: 1s, p0: 2s, p100: 3s}}\n", "line 2: percentiles: points must be strictly increasing"},
		{"classes:\n  creation: {percentiles: {p0: 1s, half: 2s, p100: 3s}}\n", "line 2: \"half\" is not a percentile"},
		{"links:\n- from: us-east-1\n  classes: {creation: 1s}\n", "line 2: a link needs from and to"},
		{"seed: -1\n", "line 1: seed must be a non-negative integer"},
		{"name: " + strings.Repeat("n", 65), "profile name is 65 bytes long"},
	} {
		if _, err := Parse([]byte(c.text)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: error %v, want %q", c.text, err, c.want)
		}
	}
}

func TestLinkOverrides(t *testing.T) {
	p, err := Parse([]byte(`
classes: {properties: 1s, status: 2s}
links:
- {from: us-east-1, to: "*", classes: {properties: 5s}}
- {from: us-east-1, to: eu-west-1, both: true, classes: {properties: 9s}}
`))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		from, to string
		class    Class
		want     time.Duration
	}{
		{"eu-west-1", "ap-southeast-2", Properties, time.Second},
		{"us-east-1", "ap-southeast-2", Properties, 5 * time.Second},
		{"ap-southeast-2", "us-east-1", Properties, time.Second},
		{"us-east-1", "eu-west-1", Properties, 9 * time.Second},
		{"eu-west-1", "us-east-1", Properties, 9 * time.Second},
		{"eu-west-1", "us-east-1", Status, 2 * time.Second},
		{"eu-west-1", "us-east-1", Creation, 0},
	} {
		if got := p.Delay(Link{c.from, c.to}, c.class, "k", "v"); got != c.want {
			t.Errorf("%s -> %s %s: %v, want %v", c.from, c.to, c.class, got, c.want)
		}
	}
	q := p.With(Link{"eu-west-1", "us-east-1"}, false, Properties, Fixed(time.Minute))
	q = q.With(Link{"eu-west-1", "us-east-1"}, false, Properties, Fixed(time.Hour))
	if got := q.Delay(Link{"eu-west-1", "us-east-1"}, Properties, "k", "v"); got != time.Hour || len(q.Links) != 3 || len(p.Links) != 2 {
		t.Errorf("after a change: %v by %d links; the profile before has %d", got, len(q.Links), len(p.Links))
	}
	q = q.With(Link{}, true, "", Fixed(0))
	if q.Delay(Link{"eu-west-1", "us-east-1"}, Properties, "k", "v") != 0 {
		t.Error("a wildcard rule did not apply to every link")
	}
	long := Profile{Name: strings.Repeat("é", maxName/2)}
	if changed := long.With(Link{}, true, Status, Fixed(time.Hour)); changed.Validate() != nil {
		t.Errorf("modifying a profile with the longest name: %v", changed.Validate())
	}
	if none := new(Profile); none.With(Link{}, true, Status, Fixed(time.Hour)).Name != "instant (changed)" {
		t.Error("a modified zero profile is not named after the instant preset")
	}
}

// TestDelaysFollowDistribution checks, over many keys, that delays are deterministic, within
// bounds, and have the expected median.
func TestDelaysFollowDistribution(t *testing.T) {
	l := Link{"us-east-1", "eu-west-1"}
	for _, name := range Presets()[1:] {
		p, _ := Preset(name)
		for _, c := range Classes() {
			var delays []time.Duration
			for i := range 4000 {
				key := fmt.Sprint("mrk-", i)
				d := p.Delay(l, c, key, "1.1")
				if d != p.Delay(l, c, key, "1.1") {
					t.Fatalf("%s %s: Delay is not deterministic", name, c)
				}
				if d < 0 || d > p.Dist(l, c).Longest() {
					t.Fatalf("%s %s: %v is out of bounds", name, c, d)
				}
				delays = append(delays, d)
			}
			slices.Sort(delays)
			d := p.Dist(l, c)
			if got, low, high := delays[2000], d.At(0.45), d.At(0.55); got < low || got > high {
				t.Errorf("%s %s: the median %v is not between %v and %v", name, c, got, low, high)
			}
		}
		other := p
		other.Seed++
		same := 0
		for i := range 100 {
			if p.Delay(l, Properties, fmt.Sprint(i), "1.1") == other.Delay(l, Properties, fmt.Sprint(i), "1.1") {
				same++
			}
		}
		if same > 50 {
			t.Errorf("%s: another seed gives %d of 100 keys the same delay", name, same)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, name := range Presets() {
		text, err := PresetText(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(text)
	}
	f.Add([]byte("classes: &a {creation: {percentiles: {p0: 1s, p100: 2s}}}\nlinks: [{from: a, to: b, classes: *a}]"))
	f.Add([]byte("classes: {status: {lognormal: [1s, 1s], most: 2s}, primary: {lognormal: [1ns, 168h], most: 168h}}"))
	f.Fuzz(func(t *testing.T, text []byte) {
		p, err := Parse(text)
		if err != nil {
			return
		}
		if err := p.Validate(); err != nil {
			t.Fatalf("a profile that was read is invalid: %v", err)
		}
		for _, c := range Classes() {
			for _, u := range []float64{0, 0.3, 0.5, 0.999999, 1 - 1.0/(1<<53)} {
				d := p.Dist(Link{"a", "b"}, c)
				if got := d.At(u); got < 0 || got > d.Longest() {
					t.Fatalf("%v at %v is %v", d, u, got)
				}
			}
		}
		if p.Longest() > MaxDelay || p.HandoffTimeout(0) != 4*p.Longest() {
			t.Fatalf("longest %v, hand-off %v", p.Longest(), p.HandoffTimeout(0))
		}
	})
}

func TestAnnouncementDelay(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"classes: {primary: 8s}":                                   8 * time.Second,
		"classes: {primary: 8s, appearance: 0s}":                   8 * time.Second,
		"classes: {primary: 8s, appearance: 2s}":                   2 * time.Second,
		"classes: {primary: 8s}\nannouncement: 1s":                 time.Second,
		"classes: {primary: 8s, appearance: 9s}\nannouncement: 1s": 8 * time.Second,
		"announcement: 1s":                                         0,
	} {
		p, err := Parse([]byte(text))
		if got := p.AnnouncementDelay(Link{"a", "b"}, "key", "change"); err != nil || got != want {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
}
