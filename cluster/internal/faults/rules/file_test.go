package rules

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/meridian-kms/meridian/region/layout"
)

const exampleFile = `rules:
  - {effect: error, error: ServiceUnavailable, message: m, operation: [Encrypt, Decrypt], region: us-east-1, for: 30s}
  - {effect: latency, latency: {uniform: [1ms, 2ms]}, account: 000000000000, probability: 0.5, seed: 18446744073709551615}
  - {effect: stale-read, after: CreateKey, key: alias/a, skip: 1, count: 2, attempts: all}
  - {effect: outage, mode: hang, caller: AKIAALICEEXAMPLE0001}
`

func TestParseFile(t *testing.T) {
	want := []Rule{
		{Effect: Error, Error: "ServiceUnavailable", Message: "m", Operation: "Encrypt,Decrypt", Region: "us-east-1", For: "30s"},
		{Effect: Latency, Latency: `{"uniform":["1ms","2ms"]}`, Account: "000000000000", Probability: 0.5, Seed: 1<<64 - 1},
		{Effect: StaleRead, After: "CreateKey", Key: "alias/a", Skip: 1, Count: 2, Attempts: AttemptsAll},
		{Effect: Outage, Mode: ModeHang, Caller: "AKIAALICEEXAMPLE0001"},
	}
	listed, _ := json.Marshal(newSet(t, want...).List())
	for _, text := range []string{exampleFile, "\ufeff" + strings.ReplaceAll(exampleFile, "\n", "\r\n"), string(listed)} {
		if got, err := ParseFile([]byte(text)); err != nil || !slices.Equal(got, want) {
			t.Errorf("ParseFile(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for field := range reflect.TypeFor[Rule]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if _, err := ParseFile([]byte("- " + name + ": a")); strings.Contains(err.Error(), "has no field") {
			t.Errorf("a file cannot set %s: %v", name, err)
		}
	}
}

func TestInvalidFiles(t *testing.T) {
	for text, want := range map[string]string{
		"":                                              "empty",
		"effect: error":                                 "effect",
		"- effect: error\n  cuont: 1":                   "has no field",
		"- effect: error\n- effect: fail":               `line 2: unknown effect "fail"`,
		"- {effect: error, probability: 0}":             "probability",
		"- {effect: error, probability: NaN}":           "probability",
		"- {effect: error, seed: -1}":                   "seed",
		"- {effect: error, region: []}":                 "at least one",
		"- {effect: latency, latency: [1s]}":            "single value",
		strings.Repeat("- effect: error\n", maxRules+1): "limit",
	} {
		if _, err := ParseFile([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got error %v, want %q", text, err, want)
		}
	}
}

func TestCheckRegions(t *testing.T) {
	for _, c := range []struct {
		regions      string
		onDemand, ok bool
	}{
		{"us-east-1", false, true},
		{"us-east-1,us-west-2", false, false},
		{"us-east-1,us-west-2", true, true},
		{"us-east-1,us-west-9", true, false},
	} {
		if err := (&Rule{Region: c.regions}).CheckRegions([]string{"us-east-1"}, c.onDemand); (err == nil) != c.ok {
			t.Errorf("CheckRegions(%q, on demand: %t) = %v, want valid: %t", c.regions, c.onDemand, err, c.ok)
		}
	}
}

func TestCheckEffect(t *testing.T) {
	for _, c := range []struct {
		file     layout.Cluster
		rejected []Effect
	}{
		{layout.Cluster{Ephemeral: true}, nil},
		{layout.Cluster{}, []Effect{StaleRead}},
	} {
		for _, effect := range Effects() {
			if err := (&Rule{Effect: effect}).CheckEffect(&c.file); (err != nil) != slices.Contains(c.rejected, effect) {
				t.Errorf("%s on %+v: %v", effect, c.file, err)
			}
		}
	}
}

func FuzzParseFile(f *testing.F) {
	f.Add(exampleFile)
	f.Fuzz(func(t *testing.T, text string) {
		if list, err := ParseFile([]byte(text)); err == nil {
			newSet(t, list...).Clear()
		}
	})
}
