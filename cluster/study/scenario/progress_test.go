package scenario

import (
	"strings"
	"testing"
	"time"
)

func TestSearchProgress(t *testing.T) {
	for terminal, want := range map[bool]string{
		false: "still searching every order of the requests and their messages\n",
		true:  "\rstill searching: 10 states\rstill searching: 13 states",
	} {
		var out strings.Builder
		now := time.Unix(0, 0)
		report := Options{Notes: &out, Terminal: terminal}.searchProgress(func() time.Time { return now })
		for states := range 15 {
			report(states)
			now = now.Add(100 * time.Millisecond)
		}
		if got := strings.ReplaceAll(out.String(), strings.Repeat(" ", 17), ""); got != want {
			t.Errorf("Terminal=%t: got %q, want %q", terminal, got, want)
		}
	}
}
