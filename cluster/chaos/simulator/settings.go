package simulator

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
)

// A setting is a field of a trial that departs from what `meridian up` and a plain client do.
type setting struct {
	name  string // as in the trial's file
	value reflect.Value
}

// changedSettings returns the settings of t that are not zero, which is the default of each. It uses reflection so that
// a new one cannot be left out of a shrunk trial's description.
func (t *Trial) changedSettings() (changed []setting) {
	var walk func(name string, v reflect.Value)
	walk = func(name string, v reflect.Value) {
		if v.Kind() != reflect.Struct {
			if !v.IsZero() {
				changed = append(changed, setting{name, v})
			}
			return
		}
		for field, value := range v.Fields() {
			key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			walk(name+"."+key, value)
		}
	}
	walk("tuning", reflect.ValueOf(&t.Tuning).Elem())
	walk("requests", reflect.ValueOf(&t.Requests).Elem())
	walk("lag", reflect.ValueOf(&t.Lag).Elem())
	return changed
}

// keepSettings restores the default of every setting whose name is not among kept.
func (t *Trial) keepSettings(kept []setting) {
	for _, s := range t.changedSettings() {
		if !slices.ContainsFunc(kept, func(other setting) bool { return other.name == s.name }) {
			s.value.SetZero()
		}
	}
}

// Differences returns each setting that differs from the defaults and that [Trial.String] omits, such as
// "tuning.election=150ms".
func (t Trial) Differences() (texts []string) {
	for _, s := range t.changedSettings() {
		value := s.value.Interface()
		if d, ok := value.(Duration); ok {
			value = time.Duration(d)
		}
		if s.name == "lag" {
			value = t.Lag.Name
		}
		texts = append(texts, fmt.Sprint(s.name, "=", value))
	}
	if pace := time.Duration(t.Pace); pace != chaos.DefaultPace {
		texts = append(texts, "pace="+pace.String())
	}
	if t.FamiliesOnly {
		texts = append(texts, "familiesOnly=true")
	}
	if len(t.Operations) < len(chaos.Operations()) {
		texts = append(texts, "operations="+strings.Join(t.Operations, ","))
	}
	if t.FakeLostWrite {
		texts = append(texts, "plant=true")
	}
	return texts
}
