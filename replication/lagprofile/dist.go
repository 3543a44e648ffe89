package lagprofile

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Shape is the type of a delay distribution.
type Shape string

// Distribution shapes. The comments describe how each uses the fields of [Dist].
const (
	Constant    Shape = "constant"    // always Values[0]
	Uniform     Shape = "uniform"     // between Values[0] and Values[1]
	Exponential Shape = "exponential" // mean Values[0], capped at Most
	Lognormal   Shape = "lognormal"   // median Values[0] and p99 Values[1], capped at Most
	Percentiles Shape = "percentiles" // Values at the percentiles in Points, interpolated linearly
)

// Dist is a probability distribution of delays. The zero value means no delay.
type Dist struct {
	Shape  Shape           `json:"shape,omitempty"`
	Values []time.Duration `json:"valuesNanos,omitempty"`
	Points []float64       `json:"points,omitempty"` // for shape Percentiles: increasing from 0 to 100
	Most   time.Duration   `json:"mostNanos,omitempty"`
}

// Fixed returns a distribution whose delay is always d.
func Fixed(d time.Duration) Dist { return Dist{Shape: Constant, Values: []time.Duration{d}} }

// numValues returns how many Values the shape requires, or -1 if the number is not fixed.
func (s Shape) numValues() int {
	switch s {
	case Constant, Exponential:
		return 1
	case Uniform, Lognormal:
		return 2
	}
	return -1
}

// Validate returns an error if the distribution's parameters do not suit its shape.
func (d Dist) Validate() error {
	if d.Shape == "" {
		if len(d.Values)+len(d.Points) > 0 {
			return errors.New("delay distribution has values but no shape")
		}
		return nil
	}
	if n := d.Shape.numValues(); n >= 0 && len(d.Values) != n {
		return fmt.Errorf("distribution %s has %d delays, want %d", d.Shape, len(d.Values), n)
	}
	for _, v := range append([]time.Duration{d.Most}, d.Values...) {
		if v < 0 || v > MaxDelay {
			return fmt.Errorf("%v is not between 0s and %v", v, MaxDelay)
		}
	}
	if !slices.IsSorted(d.Values) {
		return fmt.Errorf("%s: delays must be in increasing order", d.Shape)
	}
	switch d.Shape {
	case Constant, Uniform:
	case Exponential, Lognormal:
		if d.Most == 0 || d.Most < d.Values[0] {
			return fmt.Errorf("%s needs `most`, a maximum delay no less than its mean or median", d.Shape)
		}
		if d.Values[0] == 0 {
			return fmt.Errorf("%s: the mean or median must be greater than 0s", d.Shape)
		}
	case Percentiles:
		return d.checkPoints()
	default:
		return fmt.Errorf("unknown distribution %.40q", d.Shape)
	}
	return nil
}

func (d Dist) checkPoints() error {
	n := len(d.Points)
	if n < 2 || n > 32 || n != len(d.Values) || d.Points[0] != 0 || d.Points[n-1] != 100 {
		return errors.New("percentiles needs 2 to 32 points, including p0 and p100")
	}
	for i := 1; i < n; i++ {
		if !(d.Points[i-1] < d.Points[i]) {
			return errors.New("percentiles: points must be strictly increasing")
		}
	}
	return nil
}

// zScoreP99 is the z-score of the 99th percentile of a normal distribution.
const zScoreP99 = 2.3263478740408408

// At returns the delay at quantile u, for u in [0, 1), rounded to milliseconds. It is the inverse
// of the cumulative distribution function.
func (d Dist) At(u float64) time.Duration {
	var v float64
	switch d.Shape {
	case "":
		return 0
	case Constant:
		v = float64(d.Values[0])
	case Uniform:
		v = float64(d.Values[0]) + u*float64(d.Values[1]-d.Values[0])
	case Exponential:
		mean := float64(d.Values[0])
		v = -mean * math.Log1p(-u)
	case Lognormal:
		median, p99Delay := float64(d.Values[0]), float64(d.Values[1])
		sigma := math.Log(p99Delay/median) / zScoreP99
		v = median
		if sigma > 0 {
			v *= math.Exp(sigma * math.Sqrt2 * math.Erfinv(2*u-1)) // Sqrt2*Erfinv(2u-1) is the z-score of u
		}
	case Percentiles: // interpolate linearly between the two percentiles around u
		i := 1
		for i < len(d.Points)-1 && d.Points[i] <= 100*u {
			i++
		}
		fraction := (100*u - d.Points[i-1]) / (d.Points[i] - d.Points[i-1])
		v = float64(d.Values[i-1]) + fraction*float64(d.Values[i]-d.Values[i-1])
	}
	v = min(v, float64(d.Longest())) // cap before converting, to avoid overflowing time.Duration
	return min(time.Duration(v).Round(time.Millisecond), d.Longest())
}

// Longest returns the maximum delay that the distribution can produce.
func (d Dist) Longest() time.Duration {
	switch d.Shape {
	case "":
		return 0
	case Exponential, Lognormal:
		return d.Most
	}
	return d.Values[len(d.Values)-1]
}

// String returns a human-readable description of the distribution.
func (d Dist) String() string {
	switch d.Shape {
	case "":
		return "0s"
	case Constant:
		return d.Values[0].String()
	case Uniform:
		return fmt.Sprintf("%v to %v", d.Values[0], d.Values[1])
	case Exponential:
		return fmt.Sprintf("exponential, mean %v, at most %v", d.Values[0], d.Most)
	case Lognormal:
		return fmt.Sprintf("lognormal, median %v, p99 %v, at most %v", d.Values[0], d.Values[1], d.Most)
	}
	var parts []string
	for i, p := range d.Points {
		parts = append(parts, fmt.Sprintf("p%g %v", p, d.Values[i]))
	}
	return strings.Join(parts, ", ")
}
