package duration

import (
	"math"
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0":                          0,
		"250ms":                      250 * time.Millisecond,
		"-1h30m":                     -90 * time.Minute,
		"0d":                         0,
		"30d":                        30 * day,
		"1.5d":                       36 * time.Hour,
		"7d12h":                      7*day + 12*time.Hour,
		"-1d1ms":                     -day - time.Millisecond,
		"106751d23h47m16.854775807s": math.MaxInt64,
	} {
		if got, err := Parse(text); err != nil || got != want {
			t.Errorf("Parse(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", "5", "d", ".d", "1dd", "1d2d", "1h2d", "1d-1h", "1d+1h", "--1d", "1d5", "1 d", "1w",
		"106752d", "106751d23h47m16.854775808s",
	} {
		if got, err := Parse(text); err == nil {
			t.Errorf("Parse(%q) = %v, want an error", text, got)
		}
	}
}

// FuzzParse checks that Parse extends time.ParseDuration and that no overflow changes the sign.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"1h30m", "7d12h", "-1.5d", "106751d24h"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Parse(text)
		if want, goErr := time.ParseDuration(text); goErr == nil && (err != nil || got != want) {
			t.Errorf("Parse(%q) = %v, %v; want %v", text, got, err, want)
		}
		if got != 0 && (got < 0) != strings.HasPrefix(text, "-") {
			t.Errorf("Parse(%q) = %v, which has the wrong sign", text, got)
		}
	})
}
