package view

import "testing"

func TestCopyBeforeStartKeepsStartAsFallback(t *testing.T) {
	const command = "start r/3"
	got := copyBeforeStart(Advice{Next: command})
	if got.Else != command {
		t.Errorf("the fallback is %q, want %q", got.Else, command)
	}
	if got.ElseCost == "" {
		t.Error("the fallback has no cost, want the data that it loses")
	}
}
