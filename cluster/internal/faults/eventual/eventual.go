// Package eventual implements the switch for AWS-like eventual consistency inside a Region. While
// the switch is on, the gateway serves each request from a state that lags by a seeded, random
// duration shorter than the window.
package eventual

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/region/api/stale"
	"github.com/meridian-kms/meridian/region/layout"
)

// DefaultWindow is the window of --eventual-consistency without a value.
const DefaultWindow = 2 * time.Second

// One request in freshOneIn sees the latest state, however recent the last change is. This mimics
// AWS, where one successful read does not prove that a change has reached every server.
const freshOneIn = 5

// ErrNotAllowed means that the cluster is persistent and was not started with stale reads allowed.
var ErrNotAllowed = errors.New("stale reads are not allowed on this persistent cluster, " +
	"because they let clients use a key that was just disabled: " +
	"add --allow-stale-reads to the `up` or `serve` command that starts it, after `meridian down` if it is running")

// Settings configures a Switch.
type Settings struct {
	Window time.Duration // how long a change may stay invisible; 0 turns the switch off
	Seed   uint64
}

// Validate checks that the window is in range.
func (s Settings) Validate() error {
	if s.Window != 0 && (s.Window < time.Millisecond || s.Window > stale.MaxAge) {
		return fmt.Errorf("the eventual consistency window %v is out of range: use 1ms to %v, or 0s to turn it off",
			s.Window, stale.MaxAge)
	}
	return nil
}

// A Switch holds the current Settings and generates the lag of each request. It is safe for
// concurrent use.
type Switch struct {
	onChange func(Settings)

	allowed bool
	initial Settings
	on      atomic.Bool

	mu       sync.Mutex
	settings Settings
	rand     *rand.Rand
}

// New returns a Switch with the cluster's start-up settings.
func New(file *layout.Cluster) *Switch {
	s := &Switch{allowed: file.AllowsStaleReads()}
	if s.allowed {
		window := time.Duration(file.StaleReads.WindowMillis) * time.Millisecond
		s.initial = Settings{Window: window, Seed: file.StaleReads.Seed}
	}
	s.Reset()
	return s
}

// Get returns the current settings.
func (s *Switch) Get() Settings {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settings
}

// Set replaces the settings and restarts the sequence of lags. It returns ErrNotAllowed or the
// error of Validate.
func (s *Switch) Set(next Settings) error {
	if err := next.Validate(); err != nil {
		return err
	}
	if next.Window > 0 && !s.allowed {
		return ErrNotAllowed
	}
	s.store(next)
	return nil
}

// Reset restores the start-up settings and restarts the sequence of lags.
func (s *Switch) Reset() { s.store(s.initial) }

// OnChange makes s call f, with its lock held, whenever the settings are replaced. It must be called
// before s is shared.
func (s *Switch) OnChange(f func(Settings)) { s.onChange = f }

func (s *Switch) store(next Settings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.onChange != nil {
		s.onChange(next)
	}
	s.settings, s.rand = next, rand.New(rand.NewPCG(next.Seed, 0))
	s.on.Store(next.Window > 0)
}

// On reports whether the window is positive.
func (s *Switch) On() bool { return s.on.Load() }

// NextLag returns how far the state of the next request lags behind. Zero selects the latest state.
func (s *Switch) NextLag() time.Duration {
	if !s.On() {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.settings.Window <= 0 || s.rand.IntN(freshOneIn) == 0 {
		return 0
	}
	return time.Duration(s.rand.Int64N(int64(s.settings.Window)))
}
