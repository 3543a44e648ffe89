package timeline

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/meridian-kms/meridian/cluster/internal/view/logevent"
	"github.com/meridian-kms/meridian/region/adminapi"
)

var update = flag.Bool("update", false, "regenerate the golden files")

// recorded loads the test fixture: events captured from a real cluster, one JSON object per line.
func recorded(t testing.TB) (events []adminapi.Event, regions []string) {
	t.Helper()
	f, err := os.Open("testdata/story.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for lines := json.NewDecoder(f); lines.More(); {
		var e adminapi.Event
		if err := lines.Decode(&e); err != nil {
			t.Fatal(err)
		}
		if events = append(events, e); !slices.Contains(regions, e.Region) {
			regions = append(regions, e.Region)
		}
	}
	return events, regions
}

// merge runs complete logs through a Merger and returns all entries.
func merge(t testing.TB, events []adminapi.Event, regions []string) (entries []Entry) {
	t.Helper()
	m := New(regions...)
	for _, e := range events {
		m.Push(e)
	}
	for _, r := range regions {
		m.Close(r)
	}
	for {
		e, ok := m.Next(WaitAll)
		if !ok {
			break
		}
		entries = append(entries, e)
	}
	if len(entries) != len(events) {
		t.Fatalf("merged %d events, want %d", len(entries), len(events))
	}
	return entries
}

func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	file := "testdata/" + name
	if *update {
		if err := os.WriteFile(file, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("%s: read the golden file: %v", file, err)
	}
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("%s: output (-want +got):\n%s", file, diff)
	}
}

func TestGolden(t *testing.T) {
	events, regions := recorded(t)
	entries := merge(t, events, regions)
	diagram := func(l Layout) func(*bytes.Buffer) func(*Entry) error {
		return func(b *bytes.Buffer) func(*Entry) error { return NewDiagram(b, regions, l).Draw }
	}
	for name, show := range map[string]func(*bytes.Buffer) func(*Entry) error{
		"story.120.txt":   diagram(Layout{Width: 120}),
		"story.80.txt":    diagram(Layout{Width: 80}),
		"story.60.txt":    diagram(Layout{Width: 60, KeyIDs: true}),
		"story.colour":    diagram(Layout{Width: 100, Color: true, KeyIDs: true}),
		"story.mermaid":   func(b *bytes.Buffer) func(*Entry) error { return export(t, b, "mermaid", regions).Add },
		"story.shiviz":    func(b *bytes.Buffer) func(*Entry) error { return export(t, b, "shiviz", regions).Add },
		"story.out.jsonl": func(b *bytes.Buffer) func(*Entry) error { return export(t, b, "json", regions).Add },
	} {
		var b bytes.Buffer
		draw := show(&b)
		for i := range entries {
			if err := draw(&entries[i]); err != nil {
				t.Fatal(err)
			}
		}
		golden(t, name, b.Bytes())
	}
}

func export(t *testing.T, b *bytes.Buffer, format string, regions []string) *Export {
	t.Helper()
	x, ok := NewExport(b, format, regions, false)
	if !ok {
		t.Fatalf("unknown export format %s", format)
	}
	return x
}

// TestDiagramFitsWidth checks that no line of the golden diagrams exceeds the terminal width.
func TestDiagramFitsWidth(t *testing.T) {
	for _, width := range []int{80, 120} {
		file, err := os.Open(fmt.Sprintf("testdata/story.%d.txt", width))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close()
		for lines := bufio.NewScanner(file); lines.Scan(); {
			if n := len([]rune(lines.Text())); n > width {
				t.Errorf("line has %d characters, want at most %d: %s", n, width, lines.Text())
			}
		}
	}
}

// TestShiviz checks that the export matches ShiViz's default regular expression and has valid
// vector clocks: each host counts its own events, and no clock refers to a later event.
func TestShiviz(t *testing.T) {
	log, err := os.ReadFile("testdata/story.shiviz")
	if err != nil {
		t.Fatal(err)
	}
	parts := regexp.MustCompile(`(\S*) (\{.*\})\n(.*)\n`).FindAllStringSubmatch(string(log), -1)
	if n := strings.Count(string(log), "\n"); n == 0 || len(parts)*2 != n {
		t.Fatalf("%d events in %d lines", len(parts), n)
	}
	count := map[string]uint64{}
	for _, p := range parts {
		clock := map[string]uint64{}
		if err := json.Unmarshal([]byte(p[2]), &clock); err != nil {
			t.Fatal(err)
		}
		count[p[1]]++
		if clock[p[1]] != count[p[1]] {
			t.Errorf("event %d of %s has the clock %v", count[p[1]], p[1], clock)
		}
		for host, n := range clock {
			if n > count[host] {
				t.Errorf("%s refers to future event %d of %s", p[0], n, host)
			}
		}
	}
}

// TestMermaid checks that the export uses only the portable subset of Mermaid syntax.
func TestMermaid(t *testing.T) {
	text, err := os.ReadFile("testdata/story.mermaid")
	if err != nil {
		t.Fatal(err)
	}
	statement := regexp.MustCompile(`^(sequenceDiagram|    participant R\d+ as [\w-]+|    R\d+->>R\d+: ([^;#{}<>%]|#\d+;)+|    Note over R\d+: ([^;#{}<>%]|#\d+;)+)$`)
	for l := range strings.Lines(string(text)) {
		if !statement.MatchString(strings.TrimSuffix(l, "\n")) {
			t.Errorf("not a statement: %q", l)
		}
	}
	if got, want := mermaidText("a;b #1 end {x}\n"), "a#59;b #35;1 (end) #123;x#125;\\n"; got != want {
		t.Errorf("mermaidText = %q, want %q", got, want)
	}
}

// fixture holds random event logs with skewed clocks, in which Regions write key records and other
// Regions apply them later.
type fixture struct {
	rand    *rand.Rand
	regions []string
	logs    map[string][]adminapi.Event
	applied map[string]map[string]int // latest version applied, by Region and key
	wrote   map[string]int            // number of versions written, by key
	clock   map[string]int
	causes  map[position]position
	sent    map[string][]position // by key; element i is the event that wrote version i+1
}

// position identifies an event by Region and sequence number.
type position struct {
	region string
	seq    uint64
}

func (f *fixture) event(region, kind, key, data string) position {
	f.clock[region] += f.rand.IntN(2000)
	at := uint64(len(f.logs[region]) + 1)
	f.logs[region] = append(f.logs[region], adminapi.Event{
		Region: region, Seq: at, Type: kind, Key: key, Data: json.RawMessage(data),
		Time: fmt.Sprintf("2026-01-01T%02d:%02d:%02d.%03dZ", f.clock[region]/3600000, f.clock[region]/60000%60, f.clock[region]/1000%60, f.clock[region]%1000),
	})
	return position{region, at}
}

func newFixture(seed uint64) *fixture {
	w := &fixture{
		rand: rand.New(rand.NewPCG(seed, 1)), regions: []string{"a", "b", "c"}, logs: map[string][]adminapi.Event{},
		applied: map[string]map[string]int{}, wrote: map[string]int{}, clock: map[string]int{}, causes: map[position]position{}, sent: map[string][]position{},
	}
	for _, r := range w.regions {
		w.applied[r], w.clock[r] = map[string]int{}, w.rand.IntN(600_000)
	}
	writers := map[string]string{"k1": "a", "k2": "b", "k3": "a"}
	for range 60 {
		key := fmt.Sprintf("k%d", w.rand.IntN(3)+1)
		region := w.regions[w.rand.IntN(3)]
		switch {
		case region == writers[key]:
			w.wrote[key]++
			w.sent[key] = append(w.sent[key], w.event(region, "RotationSet", key, fmt.Sprintf(`{"record":{"version":"1.%d","writer":"%s"}}`, w.wrote[key], region)))
		case w.applied[region][key] < w.wrote[key]: // apply a newer version, not necessarily the latest
			v := w.applied[region][key] + 1 + w.rand.IntN(w.wrote[key]-w.applied[region][key])
			w.applied[region][key] = v
			at := w.event(region, "RecordAccepted", key, fmt.Sprintf(`{"record":{"version":"1.%d","writer":"%s"}}`, v, writers[key]))
			w.causes[at] = w.sent[key][v-1]
		default:
			w.event(region, "KeyEnabled", key, `{}`)
		}
	}
	return w
}

// TestOrderIsALinearExtension checks, for random clock skew and arrival order, that the merge
// preserves each log's order, puts causes before their effects and assigns consistent vector
// clocks.
func TestOrderIsALinearExtension(t *testing.T) {
	for seed := range uint64(400) {
		w := newFixture(seed)
		m, left := New(w.regions...), maps.Clone(w.logs)
		var entries []Entry
		for len(left) > 0 {
			r := w.regions[w.rand.IntN(3)]
			if log := left[r]; len(log) > 0 {
				m.Push(log[0])
				left[r] = log[1:]
			} else if _, open := left[r]; open {
				m.Close(r)
				delete(left, r)
			}
			for mode := []WaitMode{WaitAll, WaitCauses}[seed%2]; ; {
				e, ok := m.Next(mode)
				if !ok {
					break
				}
				entries = append(entries, e)
			}
		}
		for _, r := range w.regions { // also close Regions that had no events
			m.Close(r)
		}
		for {
			e, ok := m.Next(WaitAll)
			if !ok {
				break
			}
			entries = append(entries, e)
		}
		var whole []adminapi.Event
		for _, r := range w.regions {
			whole = append(whole, w.logs[r]...)
		}
		if seed%2 == 0 && !reflect.DeepEqual(entries, merge(t, whole, w.regions)) {
			t.Fatalf("seed %d: the order depends on how the logs arrive", seed)
		}
		if problem := w.check(entries); problem != "" {
			t.Fatalf("seed %d: %s", seed, problem)
		}
	}
}

func (f *fixture) check(entries []Entry) string {
	done, n := map[position]*Entry{}, 0
	for i := range entries {
		e := &entries[i]
		at := position{e.Region, e.Seq}
		if e.Seq > 1 && done[position{e.Region, e.Seq - 1}] == nil {
			return fmt.Sprintf("%v comes before its predecessor", at)
		}
		if cause, ok := f.causes[at]; ok {
			origin := done[cause]
			if origin == nil {
				return fmt.Sprintf("%v comes before its cause %v", at, cause)
			}
			if e.From == nil || e.From.Region != cause.region || e.From.Seq != cause.seq {
				return fmt.Sprintf("%v has cause %+v, want %v", at, e.From, cause)
			}
			for r, k := range origin.Clock {
				if e.Clock[r] < k {
					return fmt.Sprintf("%v has the clock %v, its cause %v", at, e.Clock, origin.Clock)
				}
			}
		}
		if e.Clock[e.Region] != e.Seq {
			return fmt.Sprintf("%v has the clock %v", at, e.Clock)
		}
		done[at] = e
		n++
	}
	for _, log := range f.logs {
		n -= len(log)
	}
	if n != 0 {
		return fmt.Sprintf("%d events too many", n)
	}
	return ""
}

// TestMissingSenderLog checks that an event is not blocked forever when the log that contains its
// cause is unavailable or incomplete.
func TestMissingSenderLog(t *testing.T) {
	accept := func(seq uint64, version string) adminapi.Event {
		return adminapi.Event{
			Region: "b", Seq: seq, Time: "2026-01-01T00:00:00Z", Type: "RecordAccepted", Key: "k",
			Data: json.RawMessage(fmt.Sprintf(`{"record":{"version":%q,"writer":"a"}}`, version)),
		}
	}
	m := New("a", "b")
	m.Push(accept(1, "1.7"))
	if e, ok := m.Next(WaitCauses); ok {
		t.Errorf("did not wait for its cause: %+v", e)
	}
	e, ok := m.Next(WaitNone)
	if !ok {
		t.Fatal("Next(WaitNone) withheld the event")
	}
	if e.From == nil {
		t.Fatalf("the event has no sender: %+v", e)
	}
	if e.From.Region != "a" {
		t.Errorf("sending Region = %q, want a", e.From.Region)
	}
	if e.From.Seq != 0 {
		t.Errorf("position in the sender's missing log = %v, want 0", e.From.Seq)
	}
	m.Push(accept(2, "1.8"))
	m.Close("a")
	if e, ok := m.Next(WaitCauses); !ok || e.Seq != 2 {
		t.Errorf("still waiting for a closed log: %+v %v", e, ok)
	}
	m = New("b") // the sender, Region a, is not part of this merge
	m.Push(accept(3, "1.9"))
	if e, ok := m.Next(WaitAll); !ok || e.From == nil {
		t.Errorf("still waiting for a Region outside the merge: %+v %v", e, ok)
	}
}

// TestFrom checks that events before Merger.From are hidden and do not advance the vector clocks.
func TestFrom(t *testing.T) {
	events, regions := recorded(t)
	m := New(regions...)
	m.From = 8
	for _, e := range events {
		m.Push(e)
	}
	for _, r := range regions {
		m.Close(r)
	}
	first := map[string]bool{}
	for {
		e, ok := m.Next(WaitAll)
		if !ok {
			break
		}
		if e.Hidden != (e.Seq < 8) || !e.Hidden && !first[e.Region] && e.Clock[e.Region] != 1 {
			t.Errorf("%s %d has the clock %v", e.Region, e.Seq, e.Clock)
		}
		if !e.Hidden {
			first[e.Region] = true
		}
	}
	if len(first) == 0 {
		t.Error("nothing is shown")
	}
}

// FuzzDraw checks that arbitrary event contents cannot inject terminal control codes into a diagram
// or extra lines into an export.
func FuzzDraw(f *testing.F) {
	f.Add("RecordAccepted", "mrk-1", `{"record":{"version":"1.2","writer":"a"}}`, "2026-01-01T00:00:00Z")
	f.Add("AlarmRaised", "\x1b[2J", `{"reason":"\u001b[31m \u202e"}`, "now")
	f.Add("StatusReceived", "", `{"status":{"from":"c","sv":18446744073709551615}}`, "")
	f.Fuzz(func(t *testing.T, name, key, data, at string) {
		m := New("a", "b")
		m.Push(adminapi.Event{Region: "b", Seq: 1, Type: name, Key: key, Time: at, Data: json.RawMessage(data)})
		m.Close("a")
		e, ok := m.Next(WaitAll)
		if !ok {
			t.Fatal("Next did not return the event")
		}
		for _, width := range []int{0, 45, 120} {
			var b bytes.Buffer
			diagram := NewDiagram(&b, []string{"a", "b"}, Layout{Width: width, KeyIDs: true})
			if err := diagram.DrawCommand(&e, []Entry{e}); err != nil {
				t.Fatal(err)
			}
			if bytes.ContainsAny(b.Bytes(), "\x1b\r\x07\x00") {
				t.Fatalf("the diagram has a control character: %q", b.Bytes())
			}
		}
		for _, format := range []string{"mermaid", "shiviz"} {
			var b bytes.Buffer
			x, _ := NewExport(&b, format, []string{"a", "b"}, true)
			if err := x.Add(&e); err != nil {
				t.Fatal(err)
			}
			lines := bytes.Count(b.Bytes(), []byte("\n"))
			if want := map[string]int{"mermaid": 4, "shiviz": 2}[format]; lines != want && !(format == "mermaid" && e.From != nil && lines == 5) {
				t.Fatalf("%d lines: %q", lines, b.Bytes())
			}
		}
	})
}

// TestCustomStoreSummary checks that the summary of a custom key store event includes the store's
// ID and connection state.
func TestCustomStoreSummary(t *testing.T) {
	for data, want := range map[string]string{
		`{"ref":{"id":"cks-1"},"connection":{"state":"FAILED","failure":"XKS_PROXY_TIMED_OUT","change":2}}`: "StoreConnectionChanged cks-1 FAILED XKS_PROXY_TIMED_OUT",
		`{"ref":{"id":"cks-1"},"connection":{"state":"CONNECTED"}}`:                                         "StoreConnectionChanged cks-1 CONNECTED",
	} {
		e := adminapi.Event{Type: "StoreConnectionChanged", Data: json.RawMessage(data)}
		f := logevent.Decode(&e)
		if got := summary(&e, &f); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestOlder(t *testing.T) {
	order := []string{"", "1.0", "1.2", "1.10", "2.0", "1@a.1.0", "1@eu-west-1.1.0", "1@eu-west-1.3.1", "2@a.1.0"}
	for i, a := range order {
		for j, b := range order {
			if got := Older(a, b); got != (i < j) {
				t.Errorf("%q before %q: %v", a, b, got)
			}
		}
	}
}

func TestStatusSummaryShowsConsent(t *testing.T) {
	for status, want := range map[string]string{
		`"state":"Enabled"`:           "StatusReceived 4: Enabled at 1.3",
		`"state":"Enabled","ready":1`: "StatusReceived 4: Updating at 1.3, consents to attempt 1",
	} {
		e := adminapi.Event{Type: "StatusReceived", Data: json.RawMessage(`{"status":{"sv":4,"applied":"1.3",` + status + `}}`)}
		f := logevent.Decode(&e)
		if got := summary(&e, &f); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// Draw renders one entry, without the command that it belongs to.
func (d *Diagram) Draw(e *Entry) error {
	text := e.Text
	if d.keyIDs && e.Key != "" {
		text = ShortKey(e.Key) + " " + text
	}
	return d.draw(e, text+d.cause(e), nil)
}
