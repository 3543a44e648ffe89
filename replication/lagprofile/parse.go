package lagprofile

import (
	"embed"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/meridian-kms/meridian/internal/duration"
	"github.com/meridian-kms/meridian/internal/strictyaml"
)

// MaxBytes is the maximum size of a lag profile file.
const MaxBytes = 1 << 16

// presets holds the YAML files of the built-in profiles.
//
//go:embed presets/*.yaml
var presets embed.FS

// Presets returns the names of the built-in lag profiles, starting with the least delayed.
func Presets() []string {
	return []string{"instant", "aws-like", "gcp-like", "azure-mhsm-like", "slow-replicas", "yandex-like", "adversarial"}
}

// Preset returns the built-in lag profile with the given name.
func Preset(name string) (Profile, error) {
	text, err := PresetText(name)
	if err != nil {
		return Profile{}, err
	}
	return Parse(text)
}

// PresetText returns the YAML source of the built-in lag profile with the given name.
func PresetText(name string) ([]byte, error) {
	if !slices.Contains(Presets(), name) {
		return nil, fmt.Errorf("unknown lag profile %.40q: the built-in profiles are %s",
			name, strings.Join(Presets(), ", "))
	}
	return presets.ReadFile(path.Join("presets", name+".yaml"))
}

// Parse parses and validates a lag profile from untrusted YAML. The error lists each problem with
// its line number.
func Parse(text []byte) (Profile, error) {
	var p Profile
	r := &reader{}
	root, err := r.Open(text, MaxBytes)
	if err != nil {
		return p, err
	}
	members := strictyaml.Members{
		"name":    r.Text(&p.Name),
		"about":   r.Text(new(string)),
		"seed":    r.seed(&p.Seed),
		"classes": r.classes(&p.Classes),
		"links": func(n *yaml.Node) {
			r.List(n, "links", MaxLinks, func(n *yaml.Node) { p.Links = append(p.Links, r.rule(n)) })
		},
		"announcement": r.dist(&p.Announcement),
	}
	for c, field := range p.local() {
		members[string(c)] = r.dist(field)
	}
	r.Fields(root, "a lag profile", members)
	if err := r.Err(); err != nil {
		return Profile{}, err
	}
	return p, p.Validate()
}

// ParseDist parses one distribution in the syntax of a lag profile, such as "200ms" or
// "{uniform: [10ms, 50ms]}".
func ParseDist(text string) (Dist, error) {
	r := &reader{}
	root, err := r.Open([]byte(text), MaxBytes)
	if err != nil {
		return Dist{}, err
	}
	var d Dist
	r.dist(&d)(root)
	return d, r.Err()
}

type reader struct{ strictyaml.Reader }

func (r *reader) seed(into *uint64) func(*yaml.Node) {
	return func(n *yaml.Node) {
		v, err := strconv.ParseUint(n.Value, 10, 64)
		if n.Kind != yaml.ScalarNode || err != nil {
			r.Fail(n, "seed must be a non-negative integer")
		}
		*into = v
	}
}

func (r *reader) classes(into *map[Class]Dist) func(*yaml.Node) {
	return func(n *yaml.Node) {
		*into = make(map[Class]Dist)
		members := strictyaml.Members{}
		for _, c := range Classes() {
			members[string(c)] = func(n *yaml.Node) {
				var d Dist
				r.dist(&d)(n)
				(*into)[c] = d
			}
		}
		r.Fields(n, "classes", members)
	}
}

func (r *reader) rule(n *yaml.Node) (out Rule) {
	r.Fields(n, "a link", strictyaml.Members{
		"from":    r.region(&out.From),
		"to":      r.region(&out.To),
		"both":    r.Bool(&out.Both),
		"classes": r.classes(&out.Classes),
	})
	if out.From == "" || out.To == "" {
		r.Fail(n, "a link needs from and to, each a Region name or %q", Any)
	}
	return out
}

func (r *reader) region(into *string) func(*yaml.Node) {
	return func(n *yaml.Node) {
		r.Text(into)(n)
		if len(*into) > maxName {
			r.Fail(n, "a Region name must be at most %d characters", maxName)
		}
	}
}

// dist returns a YAML decoder that stores a distribution of delays in into. It is written either as a constant
// duration, such as 5s, or as a mapping with exactly one shape, such as {uniform: [1s, 2s]} or
// {exponential: 1s, most: 10s}, where most is the longest delay.
func (r *reader) dist(into *Dist) func(*yaml.Node) {
	return func(n *yaml.Node) {
		n = strictyaml.Resolve(n)
		if n.Kind == yaml.ScalarNode {
			*into = Fixed(r.duration(n))
			return
		}
		var shapes []Shape // those in the mapping, to check that there is exactly one
		// shape wraps the decoder of a shape's parameters so that it also records the shape.
		shape := func(s Shape, read func(*yaml.Node)) func(*yaml.Node) {
			return func(n *yaml.Node) {
				shapes = append(shapes, s)
				into.Shape = s
				read(n)
			}
		}
		durations := r.delayValues(into)
		r.Fields(n, "a distribution", strictyaml.Members{
			string(Constant):    shape(Constant, durations),
			string(Uniform):     shape(Uniform, durations),
			string(Exponential): shape(Exponential, durations),
			string(Lognormal):   shape(Lognormal, durations),
			string(Percentiles): shape(Percentiles, r.points(into)),
			"most":              func(n *yaml.Node) { into.Most = r.duration(n) },
		})
		if err := checkDist(into, len(shapes)); err != nil {
			r.Fail(n, "%v", err)
			*into = Dist{}
		}
	}
}

// delayValues returns a YAML decoder that appends a shape's parameters, one duration or a list, to into.Values.
func (r *reader) delayValues(into *Dist) func(*yaml.Node) {
	const maxValues = 2 // such as the bounds of a uniform distribution
	add := func(n *yaml.Node) { into.Values = append(into.Values, r.duration(n)) }
	return func(n *yaml.Node) {
		if n.Kind == yaml.ScalarNode {
			add(n)
			return
		}
		r.List(n, "delays", maxValues, add)
	}
}

// checkDist validates a distribution that was decoded from a mapping with the given number of shapes.
func checkDist(d *Dist, shapes int) error {
	if shapes != 1 {
		return fmt.Errorf("a distribution must have exactly one shape, got %d", shapes)
	}
	if want := d.Shape.numValues(); want >= 0 && want != len(d.Values) {
		return fmt.Errorf("%s takes %d delay(s), got %d", d.Shape, want, len(d.Values))
	}
	return d.Validate()
}

func (r *reader) points(into *Dist) func(*yaml.Node) {
	return r.Pairs("percentiles", 32, func(n *yaml.Node, name, value string) {
		at, err := strconv.ParseFloat(strings.TrimPrefix(name, "p"), 64)
		if err != nil || math.IsNaN(at) || !strings.HasPrefix(name, "p") {
			r.Fail(n, "%.20q is not a percentile such as p99", name)
			return
		}
		into.Points = append(into.Points, at)
		into.Values = append(into.Values, r.parseDuration(n, value))
	})
}

func (r *reader) duration(n *yaml.Node) time.Duration {
	var text string
	r.Text(&text)(strictyaml.Resolve(n))
	return r.parseDuration(n, text)
}

func (r *reader) parseDuration(n *yaml.Node, text string) time.Duration {
	d, err := duration.Parse(text)
	if err != nil || d < 0 || d > MaxDelay {
		r.Fail(n, "must be a delay such as 200ms, 3s or 6m, of at most %v, not %.20q", MaxDelay, text)
		return 0
	}
	return d
}
