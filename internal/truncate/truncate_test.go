package truncate

import "testing"

func TestBytes(t *testing.T) {
	for limit, want := range []string{"...", "a...", "a...", "aé...", "aéb", "aéb"} {
		if got := Bytes("aéb", limit, "..."); got != want {
			t.Errorf("Bytes with limit %d = %q, want %q", limit, got, want)
		}
	}
	if got := Bytes("\x80\x80\x80", 2, ""); got != "" {
		t.Errorf("Bytes of text in which no character starts = %q, want nothing", got)
	}
}

func TestColumns(t *testing.T) {
	for width, want := range []string{"…", "…", "é…", "éab", "éab"} {
		if got := Columns("éab", width); got != want {
			t.Errorf("Columns with width %d = %q, want %q", width, got, want)
		}
	}
}
