package chaos

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/replication/relay"
)

// Chart dimensions, in SVG user units.
const (
	gutter      = 150 // width of the row labels
	plot        = 2 * columns
	margin      = 10
	right       = 40 // padding for the last axis label
	rowStep     = 22
	bar         = 18
	strip       = 20 // height of a row of fault labels
	chartHeight = 140

	maxNumbered = 200 // above this many faults, short ones are not numbered
)

// A chart is the template data for one SVG chart in the HTML report.
type picture struct {
	ID, Title, Desc string
	Width, Height   int
	Bands           []band
	Chips           []chip
	Rows            []row
	Lines           []line
	Ticks           []tick
	Top, Bottom     int // vertical extent of the shaded fault bands
	Legend          []line
}

// A band shades the part of a chart's time axis during which a fault was active.
type band struct {
	X, W  float64
	Class string
	Says  string
}

type chip struct {
	X, W   float64
	Y      int
	Number string // empty if the number does not fit
	Class  string
	Says   string
}

// TextX returns the x coordinate of the number inside a fault's label.
func (c chip) TextX() float64 { return c.X + 2 }
func (c chip) TextY() int     { return c.Y + 13 }

// TextY returns the y coordinate of the row's label.
func (r row) TextY() int { return r.Y + 14 }

// High returns the height of the chart's shaded fault bands.
func (p picture) High() int { return p.Bottom - p.Top }

// A row is the timeline row of one client or Region, drawn as SVG paths of vertical strokes.
type row struct {
	Y                    int
	Name                 string
	OK, Refused, Unknown string
}

type line struct {
	Name   string
	Class  string
	Points string
}

type tick struct {
	X    float64
	Y    int
	Text string
}

// x converts a history timestamp to a chart x coordinate.
func (r *Report) x(at int64) float64 {
	span := max(r.End-r.LoadBegin, 1)
	part := float64(at-r.LoadBegin) / float64(span)
	return gutter + plot*min(max(part, 0), 1)
}

// lane returns the fault's CSS class in charts: "clock", "nodes" or "links".
func (a Applied) lane() string {
	switch {
	case a.Fault.Kind == Clock:
		return "clock"
	case len(a.Fault.regions()) > 0:
		return "nodes"
	}
	return "links"
}

func (r *Report) bands() (bands []band) {
	for i, a := range r.Faults {
		bands = append(bands, band{r.x(a.Begin), max(r.x(a.End)-r.x(a.Begin), 1), a.lane(), r.tooltip(i)})
	}
	return bands
}

func (r *Report) tooltip(i int) string {
	a := r.Faults[i]
	return fmt.Sprintf("%d: %s%s, %s to %s", i+1, a.Text, resolvedSuffix(a.Nodes, a.Fault.Places), r.Clock(a.Begin), r.Clock(a.End))
}

// chips lays out the fault labels above the timeline, placing each in the first free row of its
// category. With many faults, short ones omit their number and rely on the tooltip.
func (r *Report) chips() (chips []chip, rows int) {
	var ends []float64
	lanes := []string{}
	for i, a := range r.Faults {
		number := strconv.Itoa(i + 1)
		x, w, room := r.x(a.Begin), r.x(a.End)-r.x(a.Begin), float64(4+7*len(number))
		switch {
		case len(r.Faults) <= maxNumbered:
			w = max(w, room)
		case w < room:
			w, number = max(w, 3), ""
		}
		n := slices.IndexFunc(ends, func(end float64) bool { return end < x })
		for n >= 0 && lanes[n] != a.lane() {
			next := slices.IndexFunc(ends[n+1:], func(end float64) bool { return end < x })
			if next < 0 {
				n = -1
				break
			}
			n += next + 1
		}
		if n < 0 {
			ends, lanes, n = append(ends, 0), append(lanes, a.lane()), len(ends)
		}
		ends[n] = x + w
		chips = append(chips, chip{x, w, margin + n*strip, number, a.lane(), r.tooltip(i)})
	}
	return chips, len(ends)
}

// timeline builds the chart of each client's requests and each Region's leaderless periods, with
// faults shaded.
func (r *Report) timeline() picture {
	p := picture{
		ID: "timeline", Title: "Calls of each client over time, with the faults shaded",
		Desc: fmt.Sprintf("Requests of %d clients and %d faults; the tables below show the same data.", len(r.activity), len(r.Faults)),
	}
	p.Bands = r.bands()
	var rows int
	p.Chips, rows = r.chips()
	y := margin + rows*strip + margin
	p.Top = y
	for _, a := range r.activity {
		p.Rows = append(p.Rows, clientRow(a, y))
		y += rowStep
	}
	for _, region := range r.Shape.Regions {
		p.Rows = append(p.Rows, r.leaderlessRow(region, y))
		y += rowStep
	}
	p.Bottom = y
	p.Ticks = r.ticks(y + 16)
	p.Width, p.Height = gutter+plot+right, y+24
	return p
}

// clientRow draws each time bucket as a stacked bar of successful and rejected requests. A bucket
// with any unknown outcome is drawn as a full-height bar instead.
func clientRow(a activity, y int) row {
	var ok, refused, unknown strings.Builder
	for i := range columns {
		x, base := gutter+2*i+1, float64(y+bar)
		if n := a.unknown[i]; n > 0 {
			fmt.Fprintf(&unknown, "M%d %dV%d", x, y+bar, y)
			continue
		}
		unit := float64(bar) / float64(a.most)
		if n := a.ok[i]; n > 0 {
			top := base - unit*float64(n)
			fmt.Fprintf(&ok, "M%d %.1fV%.1f", x, base, top)
			base = top
		}
		if n := a.refused[i]; n > 0 {
			fmt.Fprintf(&refused, "M%d %.1fV%.1f", x, base, base-unit*float64(n))
		}
	}
	return row{y, a.client, ok.String(), refused.String(), unknown.String()}
}

// leaderlessRow draws the periods in which sampling found no Raft leader in the Region.
func (r *Report) leaderlessRow(region string, y int) row {
	var out strings.Builder
	for i, s := range r.Samples {
		if !slices.Contains(s.Silent, region) || s.At < r.LoadBegin {
			continue
		}
		end := s.At
		if i+1 < len(r.Samples) {
			end = r.Samples[i+1].At
		}
		for x := r.x(s.At); x <= r.x(end); x += 2 {
			fmt.Fprintf(&out, "M%.0f %dV%d", x, y+bar, y+bar/2)
		}
	}
	return row{Y: y, Name: "no leader: " + region, Unknown: out.String()}
}

// ticks returns the labels of the time axis, spaced so that there are about 15 at most.
func (r *Report) ticks(y int) (ticks []tick) {
	span := time.Duration(r.End - r.LoadBegin)
	every := time.Second
	for _, d := range []time.Duration{5 * time.Second, 10 * time.Second, 30 * time.Second, time.Minute, 5 * time.Minute, 10 * time.Minute, time.Hour} {
		if span/every > 15 {
			every = d
		}
	}
	for at := time.Duration(0); at <= span; at += every {
		ticks = append(ticks, tick{r.x(r.LoadBegin + int64(at)), y, at.String()})
	}
	return ticks
}

// lagCharts builds the charts of cross-Region replication lag: pending keys and age of the oldest
// update.
func (r *Report) lagCharts() []picture {
	return []picture{
		r.plotLag("lag-keys", "Keys with pending replication, per link", "keys", func(l relay.Lag) float64 { return float64(l.PendingKeys) }),
		r.plotLag("lag-age", "Age of the oldest pending update, per link", "s", func(l relay.Lag) float64 { return float64(l.OldestMillis) / 1000 }),
	}
}

func (r *Report) plotLag(id, title, unit string, value func(relay.Lag) float64) picture {
	most, series := 0.0, map[string]*strings.Builder{}
	for _, s := range r.Samples {
		for _, l := range s.Lags {
			most = max(most, value(l))
		}
	}
	for _, s := range r.Samples {
		if s.At < r.LoadBegin {
			continue
		}
		for _, l := range s.Lags {
			name := l.From + " → " + l.To
			if series[name] == nil {
				series[name] = &strings.Builder{}
			}
			fmt.Fprintf(series[name], "%.1f,%.1f ", r.x(s.At), margin+chartHeight*(1-value(l)/max(most, 1)))
		}
	}
	p := picture{
		ID: id, Title: title, Desc: fmt.Sprintf("Maximum: %.4g %s.", most, unit),
		Width: gutter + plot + margin, Height: margin + chartHeight + 30, Top: margin, Bottom: margin + chartHeight,
		Bands: r.bands(), Ticks: r.ticks(margin + chartHeight + 16),
	}
	p.Rows = []row{{Y: margin - 6, Name: fmt.Sprintf("%.4g %s", max(most, 1), unit)}, {Y: margin + chartHeight - bar, Name: "0"}}
	for i, name := range slices.Sorted(maps.Keys(series)) {
		p.Lines = append(p.Lines, line{name, fmt.Sprintf("s%d", i%6), series[name].String()})
	}
	p.Legend = p.Lines
	return p
}
