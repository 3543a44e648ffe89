package language_test

import (
	"slices"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/responsepath"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
)

func TestVariableInterpolation(t *testing.T) {
	vars := map[string]any{"$key": "1234", "$key.arn": "arn:key/1234", "$k": "5", "$n": 7.0}
	for text, want := range map[string]any{
		"$n":                       7.0,
		"$key":                     "1234",
		"$key.arn is disabled.":    "arn:key/1234 is disabled.",
		"$k and $key.":             "5 and 1234.",
		"$k.arn":                   "5.arn",
		"$nobody and ${aws:user}":  "$nobody and ${aws:user}",
		`{"Resource":"$key.arn/x"`: `{"Resource":"arn:key/1234/x"`,
	} {
		if got := language.Resolve(text, vars); got != want {
			t.Errorf("Resolve(%s) = %v, want %v", text, got, want)
		}
	}
	named := language.Variables(map[string]any{"a": []any{"$key.arn/$k"}})
	if !slices.Equal(named, []string{"$key", "$k"}) {
		t.Errorf("Variables = %v, want [$key $k]", named)
	}
}

func TestEllipsisWildcard(t *testing.T) {
	for _, c := range []struct {
		text, want string
		like       bool
	}{
		{"abc", "abc", true},
		{"abc", "ab", false},
		{"abc", "a…", true},
		{"abc", "a…c", true},
		{"abc", "…b…", true},
		{"abc", "…d…", false},
		{"ab", "ab…b", false},
		{"", "…", true},
	} {
		if got := responsepath.MatchWildcard(c.text, c.want); got != c.like {
			t.Errorf("wildcard match of %q against %q = %v", c.text, c.want, got)
		}
	}
	got := map[string]any{"Tags": []any{map[string]any{"TagKey": "team"}}}
	if !language.Equal(got, map[string]any{"Tags": []any{map[string]any{"TagKey": "t…"}}}) {
		t.Error("Equal did not apply the … wildcard inside a list")
	}
}
