package bench

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"math"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/internal/escape"
)

//go:embed page.html
var pageText string

// Chart dimensions, in SVG user units.
const (
	pictureWidth, pictureHeight = 900, 320
	left, right, top, bottom    = 60, 20, 10, 30
)

// A chart plots each server's latency distribution. Both axes are logarithmic: equal steps on the x
// axis lead to p90, p99 and p99.9, and the y axis shows latency.
type chart struct {
	ID            int
	Table         string
	Lines         []line
	Shares, Times []mark
	Operation     string
	Width, Height int
	Left, Right   int
	Top, Bottom   int
}

type line struct{ Name, Points string }

type mark struct {
	At   float64
	Text string
}

// WritePage writes the results as a self-contained HTML page with no scripts or external resources.
func WritePage(w io.Writer, results []Result) error {
	t, err := template.New("page").Parse(pageText)
	if err != nil {
		return err
	}
	var charts []chart
	for i := range results {
		charts = append(charts, results[i].chart(i))
	}
	return t.Execute(escape.Writer(w), charts)
}

func (r *Result) chart(id int) chart {
	p := chart{
		ID: id, Table: r.Table(), Operation: r.Operation, Width: pictureWidth, Height: pictureHeight,
		Left: left, Right: pictureWidth - right, Top: top, Bottom: pictureHeight - bottom,
	}
	const rarest = 0.999
	x := func(share float64) float64 {
		return left + (pictureWidth-left-right)*math.Log10(1-min(share, rarest))/math.Log10(1-rarest)
	}
	least, most := math.MaxFloat64, 0.0
	curves := make([][]Point, len(r.Scores))
	for i := range r.Scores {
		s := &r.Scores[i]
		for n, point := range s.Turns[0].Curve {
			point.Took = max(s.median(func(t Turn) time.Duration { return t.Curve[n].Took }), time.Microsecond)
			curves[i] = append(curves[i], point)
			least, most = min(least, float64(point.Took)), max(most, float64(point.Took))
		}
	}
	low, high := math.Floor(math.Log10(least)), math.Ceil(math.Log10(most)+0.01)
	y := func(took float64) float64 {
		return top + (pictureHeight-top-bottom)*(high-math.Log10(took))/(high-low)
	}
	for i, curve := range curves {
		var points strings.Builder
		for _, at := range curve {
			fmt.Fprintf(&points, "%.1f,%.1f ", x(at.Share), y(float64(at.Took)))
		}
		p.Lines = append(p.Lines, line{r.Scores[i].Server, points.String()})
	}
	for _, share := range []float64{0, 0.5, 0.9, 0.99, rarest} {
		p.Shares = append(p.Shares, mark{x(share), fmt.Sprintf("%g %%", 100*share)})
	}
	for e := low; e <= high; e++ {
		p.Times = append(p.Times, mark{y(math.Pow(10, e)), time.Duration(math.Round(math.Pow(10, e))).String()})
	}
	return p
}
