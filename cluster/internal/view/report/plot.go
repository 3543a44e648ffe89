package report

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// A Plot is an inline SVG chart. Lanes are drawn above the series, on the same scale. A plot with
// lanes but no series is a timeline.
type Plot struct {
	Title  string
	X, Y   Axis
	Series []Series
	Lanes  []Lane
}

// A Stack draws lanes and several plots on one x scale. It ignores the Title, X and Lanes of the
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

// A Lane is a row of intervals, in ascending order. Its name stands above the first.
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
	titleHeight = 28  // pixels above the series, for the title of the y axis
	lineStyles  = 6   // classes s0 to s5
)

// A scale maps the values of an axis to the range from 0 to 1.
type scale struct {
	low, high float64 // exponents if log is set
	log       bool
	ticks     []Tick
}

// newScale returns a scale that covers the values, a.Max and a.Ticks. A linear scale starts at 0. A
// logarithmic one spans whole powers of ten, and its low and high are exponents. Ticks are generated
// unless the axis has its own.
func newScale(a Axis, values []float64) scale {
	leastPositive, most := math.Inf(1), a.Max
	for _, t := range a.Ticks {
		most = max(most, t.Value)
	}
	for _, v := range values {
		most = max(most, v)
		if v > 0 {
			leastPositive = min(leastPositive, v)
		}
	}
	most = cmp.Or(most, 1) // avoids an empty range
	s := scale{high: most, log: a.Log}
	tick := func(v float64) {
		v, _ = strconv.ParseFloat(fmt.Sprintf("%.6g", v), 64) // drop floating-point error
		s.ticks = append(s.ticks, Tick{v, strconv.FormatFloat(v, 'f', -1, 64)})
	}
	if a.Log {
		s.low = math.Floor(math.Log10(min(leastPositive, most)))
		s.high = max(math.Ceil(math.Log10(most)), s.low+1)
		for e := s.low; e <= s.high; e++ {
			tick(math.Pow(10, e))
		}
	} else {
		step := tickStep(most)
		const tolerance = 1.000001 // keeps the last tick in spite of rounding errors
		for i := 0.0; i*step <= most*tolerance; i++ {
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

// figureView is a [Stack] in screen coordinates.
type figureView struct {
	Title  string
	XTitle string
	XTicks []shape
	Lanes  []laneView
	Bands  []shape // the shaded intervals
	Panels []panelView
}

// laneView is a [Lane] in screen coordinates. Only the browser knows the width of the name, so the
// template moves it left of Start if it would not fit.
type laneView struct {
	Name  string
	Start string // of the first bar, as a percentage
	Bars  []shape
}

// panelView is the series of a [Plot] in screen coordinates.
type panelView struct {
	Title       string
	Top, Bottom int // of the series area, in pixels
	Area        int // Bottom - Top
	YTicks      []shape
	Paths       []shape
}

type shape struct {
	X, Width    string // percentages
	Y           int
	Text, Class string
	Path        string
	Dots        bool
}

func percent(fraction float64) string { return fmt.Sprintf("%.2f%%", 100*fraction) }

func (p Plot) scales() (x, y scale) {
	var xs, ys []float64
	for _, s := range p.Series {
		for _, point := range s.Points {
			if !math.IsNaN(point.Y) {
				xs = append(xs, point.X)
				ys = append(ys, point.Y)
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
	stack := Stack{Title: p.Title, X: p.X, Lanes: p.Lanes}
	if len(p.Series) > 0 {
		stack.Plots = []Plot{p}
	}
	return "figure", stack.layOut(gridHeight)
}

func (s Stack) view() (string, any) { return "figure", s.layOut(panelHeight) }

// layOut converts s to screen coordinates, with series areas of the given height.
func (s Stack) layOut(height int) figureView {
	everything := Plot{X: s.X, Lanes: s.Lanes}
	for _, p := range s.Plots {
		everything.Series = append(everything.Series, p.Series...)
	}
	x, _ := everything.scales()

	figure := figureView{Title: s.Title, XTitle: s.X.Title}
	for _, t := range x.ticks {
		figure.XTicks = append(figure.XTicks, shape{X: percent(x.at(t.Value)), Text: t.Label})
	}
	for _, lane := range s.Lanes {
		v := lane.layOut(x)
		figure.Lanes = append(figure.Lanes, v)
		if lane.Shade {
			figure.Bands = append(figure.Bands, v.Bars...)
		}
	}
	for _, p := range s.Plots {
		figure.Panels = append(figure.Panels, p.layOut(x, height))
	}
	return figure
}

func (l Lane) layOut(s scale) laneView {
	const minWidth = 0.003 // keeps an instant visible
	v := laneView{Name: l.Name, Start: percent(0)}
	for _, in := range l.Intervals {
		v.Bars = append(v.Bars, shape{
			X:     percent(s.at(in.From)),
			Width: percent(max(s.at(in.To)-s.at(in.From), minWidth)),
			Text:  in.Tooltip,
			Class: string(in.Status),
		})
	}
	if len(v.Bars) > 0 {
		v.Start = v.Bars[0].X
	}
	return v
}

func (p Plot) layOut(scale scale, height int) panelView {
	_, y := p.scales()
	v := panelView{Title: p.Y.Title, Top: titleHeight, Bottom: titleHeight + height, Area: height}
	for _, t := range y.ticks {
		above := int(math.Round(float64(height) * y.at(t.Value)))
		v.YTicks = append(v.YTicks, shape{Y: v.Bottom - above, Text: t.Label})
	}
	for i, s := range p.Series {
		class := cmp.Or(string(s.Status), fmt.Sprint("s", i%lineStyles))
		if s.Dots {
			class += " dots"
		}
		v.Paths = append(v.Paths, shape{Text: s.Name, Class: class, Path: s.path(scale, y), Dots: s.Dots})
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
		px := int(math.Round(gridWidth * x.at(p.X)))
		py := int(math.Round(gridHeight * (1 - y.at(p.Y))))
		cell := [2]int{px / 2, py / 2}
		switch {
		case i > 0 && !s.Dots && !math.IsNaN(s.Points[i-1].Y):
			fmt.Fprintf(&b, "L%d %d", px, py)
		case !s.Dots || !drawn[cell]:
			drawn[cell] = true
			fmt.Fprintf(&b, "M%d %dh0", px, py)
		}
	}
	return b.String()
}
