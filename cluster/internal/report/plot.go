package report

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// A Plot is an inline SVG chart. Lanes are drawn above the series and share their x axis. A plot
// with lanes but no series is a timeline.
type Plot struct {
	Title  string
	X, Y   Axis
	Series []Series
	Lanes  []Lane
}

// A Stack draws lanes and several plots above one x axis. It ignores the Title, X and Lanes of the
// plots, so their Y titles must say what they show.
type Stack struct {
	Title string
	X     Axis
	Lanes []Lane
	Plots []Plot
}

// An Axis spans its data. A linear axis also includes zero.
type Axis struct {
	Title string  // with the unit, such as "Latency (ms)"
	Log   bool    // logarithmic; values that are not positive are drawn at the lower end
	Max   float64 // extends the axis, so that several plots can share a scale
	Ticks []Tick  // replaces the automatic ticks
}

// A Tick labels a value on an axis.
type Tick struct {
	Value float64
	Label string
}

// A Series is a line, or a scatter plot if Dots is set. Without a Status it gets the next color
// and dash pattern.
type Series struct {
	Name   string
	Status Status
	Dots   bool
	Points []Point
}

// A Point is a pair of finite values, except that a Y of NaN leaves a gap in a line.
type Point struct{ X, Y float64 }

// A Lane is a named row of intervals.
type Lane struct {
	Name      string
	Shade     bool // also shade the intervals behind the series
	Intervals []Interval
}

// An Interval is a range on the x axis.
type Interval struct {
	From, To float64
	Tooltip  string
	Status   Status
}

// Series are drawn on a grid that the browser stretches to the width of the page. Text is placed
// in percent instead, so that it keeps its size on a small screen.
const (
	gridWidth   = 1000
	gridHeight  = 200 // also the height in pixels of a plot on its own
	panelHeight = 110 // pixels, of a plot in a Stack
	lineStyles  = 6   // classes s0 to s5
)

// A lane's name has its own line above the bars. The width of the text relative to the x axis
// depends on the browser, so no position beside a bar is sure to be free.
const (
	labelHeight = 18 // pixels
	laneHeight  = 32 // pixels, including the label
)

// A scale maps the values of an axis to the range from 0 to 1.
type scale struct {
	low, high float64 // exponents if log is set
	log       bool
	ticks     []Tick
}

func newScale(a Axis, values []float64) scale {
	least, most := math.Inf(1), a.Max
	for _, t := range a.Ticks {
		most = max(most, t.Value)
	}
	for _, v := range values {
		if most = max(most, v); v > 0 {
			least = min(least, v)
		}
	}
	most = cmp.Or(most, 1)
	s := scale{high: most, log: a.Log}
	tick := func(v float64) {
		v, _ = strconv.ParseFloat(fmt.Sprintf("%.6g", v), 64) // drop floating-point error
		s.ticks = append(s.ticks, Tick{v, strconv.FormatFloat(v, 'f', -1, 64)})
	}
	if a.Log {
		s.low = math.Floor(math.Log10(min(least, most)))
		s.high = max(math.Ceil(math.Log10(most)), s.low+1)
		for e := s.low; e <= s.high; e++ {
			tick(math.Pow(10, e))
		}
	} else {
		step := tickStep(most)
		for i := 0.0; i*step <= most*1.000001; i++ {
			tick(i * step)
		}
	}
	if a.Ticks != nil {
		s.ticks = a.Ticks
	}
	return s
}

// tickStep returns 1, 2 or 5 times a power of ten, such that span holds at most six steps.
func tickStep(span float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(span/6)))
	for _, factor := range []float64{1, 2, 5} {
		if span/(factor*unit) <= 6 {
			return factor * unit
		}
	}
	return 10 * unit
}

func (s scale) at(v float64) float64 {
	if s.log {
		v = math.Log10(max(v, math.SmallestNonzeroFloat64))
	}
	return min(max((v-s.low)/(s.high-s.low), 0), 1)
}

// plotView is a Plot in screen coordinates.
type plotView struct {
	Plot
	Top, Bottom, Height int  // of the series area, and of the whole picture, in pixels
	Area                int  // Bottom - Top
	ShowAxis            bool // label the x axis
	XTicks, YTicks      []shape
	Labels, Bars, Bands []shape
	Paths               []shape
}

type shape struct {
	X, Width    string // percentages
	Y           int
	Text, Class string
	Path        string
}

func percent(fraction float64) string { return fmt.Sprintf("%.2f%%", 100*fraction) }

func (p Plot) scales() (x, y scale) {
	var xs, ys []float64
	for _, s := range p.Series {
		for _, point := range s.Points {
			if !math.IsNaN(point.Y) {
				xs, ys = append(xs, point.X), append(ys, point.Y)
			}
		}
	}
	for _, lane := range p.Lanes {
		for _, in := range lane.Intervals {
			xs = append(xs, in.From, in.To)
		}
	}
	return newScale(p.X, xs), newScale(p.Y, ys)
}

func (p Plot) view() (string, any) {
	return "figure", figureView{p.Title, []plotView{p.layOut(gridHeight, true)}}
}

// figureView is a titled group of plots.
type figureView struct {
	Title  string
	Panels []plotView
}

func (s Stack) view() (string, any) {
	var panels []Plot
	if len(s.Lanes) > 0 {
		panels = append(panels, Plot{Lanes: s.Lanes})
	}
	for _, p := range s.Plots {
		panels = append(panels, Plot{Y: p.Y, Series: p.Series})
	}
	axis := s.X
	for _, p := range panels {
		p.X = axis
		x, _ := p.scales()
		axis.Max = x.high
	}
	figure := figureView{Title: s.Title}
	for i, p := range panels {
		p.Title, p.X = cmp.Or(p.Y.Title, s.Title), axis
		v := p.layOut(panelHeight, i == len(panels)-1)
		if len(p.Series) > 0 {
			v.Bands = figure.bands()
		}
		figure.Panels = append(figure.Panels, v)
	}
	return "figure", figure
}

// bands returns the shaded intervals of the first panel.
func (f figureView) bands() []shape {
	if len(f.Panels) == 0 {
		return nil
	}
	return f.Panels[0].Bands
}

// layOut converts p to screen coordinates, with a series area of the given height.
func (p Plot) layOut(height int, showAxis bool) plotView {
	x, y := p.scales()
	v := plotView{Plot: p, ShowAxis: showAxis}
	for _, lane := range p.Lanes {
		v.Labels = append(v.Labels, shape{Y: v.Top, Text: lane.Name})
		for _, in := range lane.Intervals {
			width := max(x.at(in.To)-x.at(in.From), 0.003) // keep an instant visible
			bar := shape{X: percent(x.at(in.From)), Width: percent(width), Y: v.Top + labelHeight, Text: in.Tooltip, Class: string(in.Status)}
			v.Bars = append(v.Bars, bar)
			if lane.Shade {
				v.Bands = append(v.Bands, bar)
			}
		}
		v.Top += laneHeight
	}
	v.Bottom = v.Top
	if len(p.Series) > 0 {
		v.Top += 28 // room for the title of the y axis
		v.Area = height
		v.Bottom = v.Top + height
		for _, t := range y.ticks {
			v.YTicks = append(v.YTicks, shape{Y: v.Bottom - int(math.Round(float64(height)*y.at(t.Value))), Text: t.Label})
		}
	}
	v.Height = v.Bottom + 6
	if showAxis {
		v.Height = v.Bottom + 40
	}
	for _, t := range x.ticks {
		v.XTicks = append(v.XTicks, shape{X: percent(x.at(t.Value)), Text: t.Label})
	}
	for i, s := range p.Series {
		class := cmp.Or(string(s.Status), fmt.Sprint("s", i%lineStyles))
		if s.Dots {
			class += " dots"
		}
		v.Paths = append(v.Paths, shape{Text: s.Name, Class: class, Path: s.path(x, y)})
	}
	return v
}

// path returns the SVG path data of the series. Dots that overlap are drawn once, which bounds the
// size of a scatter plot however many points it has.
func (s Series) path(x, y scale) string {
	var b strings.Builder
	drawn := map[[2]int]bool{}
	for i, p := range s.Points {
		if math.IsNaN(p.Y) {
			continue
		}
		px, py := int(math.Round(gridWidth*x.at(p.X))), int(math.Round(gridHeight*(1-y.at(p.Y))))
		switch cell := [2]int{px / 2, py / 2}; {
		case i > 0 && !s.Dots && !math.IsNaN(s.Points[i-1].Y):
			fmt.Fprintf(&b, "L%d %d", px, py)
		case !s.Dots || !drawn[cell]:
			drawn[cell] = true
			fmt.Fprintf(&b, "M%d %dh0", px, py)
		}
	}
	return b.String()
}
