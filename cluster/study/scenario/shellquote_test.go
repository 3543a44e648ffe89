package scenario

import "testing"

func TestShellQuoteExpandsOnlyVariables(t *testing.T) {
	got := shellQuote("$k costs $5 `net`$unit")
	const want = `"$k"' costs $5 ` + "`net`" + `'"$unit"`
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
