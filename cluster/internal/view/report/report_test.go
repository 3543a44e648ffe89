package report

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func render(t *testing.T, p Page, args ...string) string {
	t.Helper()
	var b strings.Builder
	if err := p.Write(Output{Writer: &b, Args: args, Version: "v1.2.3"}); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestVerdictComesFirst(t *testing.T) {
	p := Page{Title: "Test", Status: Fail, Verdict: "Broken"}
	p.Add("Body", Text("text"))
	rest := render(t, p, "meridian", "check", "it's here")
	for _, want := range []string{
		`class="verdict fail"`, "Broken", "<h2>Body",
		`meridian check &#39;it&#39;\&#39;&#39;s here&#39;`, "v1.2.3", "Date", "Machine",
	} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order", want)
		}
	}
}

func TestTextIsEscaped(t *testing.T) {
	const s = "\"><img>\x1b\u202e"
	table := Table{Caption: s, Columns: []string{s, s}}
	table.Add(s, Cell{Text: s, Note: s, Status: s})
	axis := Axis{Title: s, Ticks: []Tick{{1, s}}}
	plot := Plot{
		Title: s, X: axis, Y: axis, Series: []Series{{Name: s, Points: []Point{{1, 1}}}},
		Lanes: []Lane{{Name: s, Shade: true, Intervals: []Interval{{Tooltip: s}}}},
	}
	p := Page{Title: s, Verdict: s, Summary: s, Version: s, Facts: Facts{{s, s}}}
	p.Add(s, Text(s), table, plot, Details{Summary: s, Blocks: []Block{Code(s)}})
	page := render(t, p, s)
	for _, bad := range []string{"<img", "\x1b", "\u202e", "<script", "src=", "url(", "http", "NaN", "ZgotmplZ"} {
		if strings.Contains(page, bad) {
			t.Errorf("the page contains %q", bad)
		}
	}
	if want := `<pre>&#34;&gt;&lt;img&gt;\u001b\u202e</pre>`; !strings.Contains(page, want) {
		t.Errorf("the page lacks %q", want)
	}
}

func TestTicks(t *testing.T) {
	for _, c := range []struct {
		axis   Axis
		values []float64
		want   string
	}{
		{Axis{}, nil, "0 0.2 0.4 0.6 0.8 1"},
		{Axis{}, []float64{3, 23}, "0 5 10 15 20"},
		{Axis{Max: 60}, []float64{3}, "0 10 20 30 40 50 60"},
		{Axis{Log: true}, []float64{0, 0.3, 250}, "0.1 1 10 100 1000"},
		{Axis{Log: true}, []float64{0}, "1 10"},
		{Axis{Ticks: []Tick{{1, "p50"}, {2, "p99"}}}, []float64{3}, "p50 p99"},
	} {
		var got []string
		for _, tick := range newScale(c.axis, c.values).ticks {
			got = append(got, tick.Label)
		}
		if !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%+v of %v: ticks %v, want %s", c.axis, c.values, got, c.want)
		}
	}
}

func TestLineWithGap(t *testing.T) {
	s := Series{Points: []Point{{0, 0}, {1, 1}, {2, math.NaN()}, {4, 2}}}
	if got, want := s.path(Plot{Series: []Series{s}}.scales()), "M0 200h0L250 100M1000 0h0"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOverlappingDotsAreDrawnOnce(t *testing.T) {
	s := Series{Dots: true, Points: []Point{{0, 0}, {5, 1}, {5.001, 1}, {10, 2}}}
	if got, want := s.path(Plot{Series: []Series{s}}.scales()), "M0 200h0M500 100h0M1000 0h0"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestLaneNameStartsAtItsFirstBar(t *testing.T) {
	lane := Lane{Name: "flap", Intervals: []Interval{{From: 6, To: 7}, {From: 8, To: 10}}}
	var p Page
	p.Add("Timeline", Plot{Lanes: []Lane{lane, {Name: "idle"}}})
	wantParts(t, render(t, p),
		`<i style="width:60.00%"></i><span>flap<`, `x="60.00%" width="10.00%"`, `x="80.00%" width="20.00%"`,
		`<i style="width:0.00%"></i><span>idle<`)
}

func TestStackRepeatsOneAxis(t *testing.T) {
	plot := func(x float64) Plot { return Plot{Series: []Series{{Points: []Point{{x, 1}}}}} }
	var p Page
	p.Add("Timeline", Stack{
		X:     Axis{Title: "Time (s)"},
		Lanes: []Lane{{Name: "fault", Shade: true, Intervals: []Interval{{From: 1, To: 2}}}},
		Plots: []Plot{plot(10), plot(5)},
	})
	page := render(t, p)
	for text, want := range map[string]int{
		">Time (s)<": 3,
		`x="100.00%" y="16" text-anchor="middle">10<`: 3,
		">fault<":                         1,
		`d="M1000 0h0"`:                   1,
		`d="M500 0h0"`:                    1,
		`<rect x="10.00%" width="10.00%"`: 2, // the shading of each panel
	} {
		if got := strings.Count(page, text); got != want {
			t.Errorf("the page has %s %d times, want %d", text, got, want)
		}
	}
}

func TestRegionNamesDoNotWrap(t *testing.T) {
	got := prose("<us-east-1/2> and us-gov-west-1, not read-only")
	const want = `&lt;<span class="whole">us-east-1/2</span>&gt; and <span class="whole">us-gov-west-1</span>, not read-only`
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestPlotHasRoomForItsSeries(t *testing.T) {
	var p Page
	p.Add("Latency", Plot{Series: []Series{{Points: []Point{{1, 1}}}}})
	gridLine := regexp.MustCompile(`<line x1="[^"]*" x2="[^"]*" y1="(\d+)" y2="(\d+)"`).FindStringSubmatch(render(t, p))
	if gridLine == nil {
		t.Fatal("the plot has no vertical grid line")
	}
	top, _ := strconv.Atoi(gridLine[1])
	bottom, _ := strconv.Atoi(gridLine[2])
	if bottom <= top {
		t.Errorf("the series area runs from %d to %d", top, bottom)
	}
}

func wantParts(t *testing.T, page string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(page, part) {
			_, body, _ := strings.Cut(page, "<main>")
			t.Errorf("the page lacks %s:%s", part, body)
		}
	}
}

func TestDateDefaultsToNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantParts(t, render(t, Page{}), "2000-01-01 00:00:00 UTC")
		date := time.Date(2030, 5, 6, 7, 8, 9, 0, time.FixedZone("", 3600))
		wantParts(t, render(t, Page{Date: date}), "2030-05-06 06:08:09 UTC")
	})
}

func TestNumericColumnsAreAlignedRight(t *testing.T) {
	table := Table{Columns: []string{"Name", "Count", "Optional"}}
	table.Add("keys", 7)
	var p Page
	p.AddCollapsed("More", table)
	wantParts(t, render(t, p),
		`<details class="section"><summary><h2>More</h2></summary>`,
		`<th scope="col">Name</th><th scope="col" class="n">Count</th><th scope="col">Optional</th>`,
		`<tr><th scope="row" class="">keys</th><td class=" n">7</td></tr>`)
}

func TestScatterPlotOnLogAxis(t *testing.T) {
	dots := Series{Dots: true, Status: Pass, Points: []Point{{0, 1}, {1, 10}, {2, 100}}}
	var p Page
	p.Add("Latency", Stack{Plots: []Plot{{Y: Axis{Log: true}, Series: []Series{dots}}}})
	wantParts(t, render(t, p), `<path class="pass dots" d="M0 200h0M500 100h0M1000 0h0">`, `text-anchor="end">10</text>`)
}

func TestYAxisSpansTheSeries(t *testing.T) {
	const textHeight = 15
	plot := Plot{Series: []Series{{Points: []Point{{1, 1}}}}}
	v := Stack{Plots: []Plot{plot}}.layOut(100).Panels[0]
	lowest, highest := v.YTicks[0], v.YTicks[len(v.YTicks)-1]
	if v.Area != 100 {
		t.Errorf("Area = %v, want 100", v.Area)
	}
	if v.Bottom-v.Top != 100 {
		t.Errorf("height of the panel = %v, want 100", v.Bottom-v.Top)
	}
	if lowest.Y != v.Bottom {
		t.Errorf("position of the lowest tick = %v, want %v", lowest.Y, v.Bottom)
	}
	if highest.Y != v.Top {
		t.Errorf("position of the highest tick = %v, want %v", highest.Y, v.Top)
	}
	if v.Top < textHeight {
		t.Errorf("the title of the y axis has no room: %+v", v)
	}
}
