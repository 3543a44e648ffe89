package eventual

import (
	"errors"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/region/layout"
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

func lags(s *Switch) (next [20]time.Duration) {
	for i := range next {
		next[i] = s.NextLag()
	}
	return next
}

func TestResetRepeatsTheLagsAtStart(t *testing.T) {
	s := New(&layout.Cluster{
		Authority:  []byte("certificate"),
		StaleReads: layout.StaleReads{Allow: true, WindowMillis: 2000, Seed: 7},
	})
	atStart := Settings{Window: 2 * time.Second, Seed: 7}
	first := lags(s)
	if s.Get() != atStart || !s.On() {
		t.Errorf("the switch starts with %+v, on %t", s.Get(), s.On())
	}
	if err := s.Set(Settings{Window: 2 * time.Second, Seed: 8}); err != nil || lags(s) == first {
		t.Errorf("another seed gives the same lags, or the error %v", err)
	}
	if err := s.Set(Settings{}); err != nil || s.On() || s.NextLag() != 0 {
		t.Errorf("the switch stays on, with the error %v", err)
	}
	s.Reset()
	if s.Get() != atStart || lags(s) != first {
		t.Errorf("after a reset, the settings are %+v or the lags differ", s.Get())
	}
}

func TestPersistentClusterMustAllowStaleReads(t *testing.T) {
	s := New(&layout.Cluster{Authority: []byte("certificate"), StaleReads: layout.StaleReads{WindowMillis: 2000}})
	if err := s.Set(Settings{Window: time.Second}); !errors.Is(err, ErrNotAllowed) || s.On() {
		t.Errorf("turning the switch on: error %v, on %t", err, s.On())
	}
	if err := s.Set(Settings{}); err != nil {
		t.Errorf("turning the switch off: %v", err)
	}
}

func TestWindowRange(t *testing.T) {
	for window, valid := range map[time.Duration]bool{
		-time.Second: false, time.Millisecond - 1: false, 5*time.Minute + 1: false,
		0: true, time.Millisecond: true, 5 * time.Minute: true,
	} {
		s := &Switch{allowed: true}
		if err := s.Set(Settings{Window: window}); (err == nil) != valid || (!valid && s.On()) {
			t.Errorf("%v: error %v, on %t", window, err, s.On())
		}
	}
}
