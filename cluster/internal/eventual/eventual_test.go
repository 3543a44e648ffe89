package eventual

import (
	"testing"
	"time"
)

func TestOneRequestInFiveIsFresh(t *testing.T) {
	const requests, window = 5000, time.Second
	s := &Switch{allowed: true}
	if err := s.Set(Settings{Window: window, Seed: 1}); err != nil {
		t.Fatal(err)
	}
	fresh := 0
	for range requests {
		switch lag := s.NextLag(); {
		case lag == 0:
			fresh++
		case lag < 0 || lag >= window:
			t.Fatalf("a lag of %v is outside the window", lag)
		}
	}
	if percent := 100 * fresh / requests; percent < 18 || percent > 22 {
		t.Errorf("%d%% of the requests are fresh, want 20%%", percent)
	}
}
