package replication

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/meridian-kms/meridian/internal/changemark"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// SettingsFormat is the current version of the [Settings] file format.
const SettingsFormat = 1

// Settings are the cluster-wide replication settings, stored in dials.json: the lag profile, which
// delays messages, and the Regions whose replication is paused.
type Settings struct {
	Format  int                `json:"format"`  // SettingsFormat
	Version uint64             `json:"version"` // increases with each change
	Lag     lagprofile.Profile `json:"lag"`
	// Regions that neither send nor receive replication messages, sorted
	Paused []string `json:"paused,omitempty"`
}

// Validate returns an error if the settings are invalid or have an unsupported format.
func (s *Settings) Validate() error {
	if err := format.Check("it", s.Format, SettingsFormat); err != nil {
		return err
	}
	if len(s.Paused) > 1024 || slices.Contains(s.Paused, "") {
		return errors.New("replication settings: the list of paused Regions is too long or has an empty name")
	}
	if err := s.Lag.Validate(); err != nil {
		return fmt.Errorf("lag profile: %w", err)
	}
	return s.checkFileSize()
}

// Pauses reports whether replication between Regions a and b is paused.
func (s *Settings) Pauses(a, b string) bool {
	return slices.Contains(s.Paused, a) || slices.Contains(s.Paused, b)
}

// LiveSettings holds a Region's active replication [Settings]. It is safe for concurrent use. The
// zero value has no delays or pauses.
type LiveSettings struct {
	stored *changemark.Follower // nil without Follow

	mu          sync.Mutex
	settings    Settings
	lagChanges  uint64
	subscribers map[*Relay]struct{}         // Relays to notify of changes
	exempt      map[keyengine.Ref]time.Time // keys that the lag profile does not delay, and until when
}

// Set validates and activates settings. It ignores a version older than the active one, so updates
// may arrive out of order.
func (s *LiveSettings) Set(settings Settings) error {
	if err := settings.Validate(); err != nil {
		return err
	}
	activated := s.activate(settings)
	if activated {
		s.notify()
	}
	return nil
}

// activate stores settings, and reports true, unless they are older than the active ones.
func (s *LiveSettings) activate(settings Settings) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if settings.Version < s.settings.Version {
		return false
	}
	if !reflect.DeepEqual(settings.Lag, s.settings.Lag) {
		s.lagChanges++
	}
	s.settings = settings
	return true
}

// Follow activates the settings from load, which must validate them, after each change of mark and before their next
// use. That reaches a process that was paused, and so missed a Set. Call Follow before any concurrent use.
func (s *LiveSettings) Follow(mark *atomic.Uint64, load func() (Settings, error)) {
	loaded := s.Current().Version
	s.stored = changemark.Follow(mark, func() {
		settings, err := load()
		if err != nil || settings.Version == loaded {
			return
		}
		loaded = settings.Version
		s.activate(settings)
		go s.notify() // the caller may be a Relay that holds its locks
	})
}

// notify tells the subscribers that the settings have changed.
func (s *LiveSettings) notify() {
	s.mu.Lock()
	relays := slices.Collect(maps.Keys(s.subscribers))
	s.mu.Unlock()
	for _, r := range relays {
		r.settingsChanged()
	}
}

// Exempt lets a key's updates be sent without the lag profile's delays for the next d.
func (s *LiveSettings) Exempt(key keyengine.Ref, d time.Duration) {
	renewal := s.isExempt(key)
	s.mu.Lock()
	if s.exempt == nil {
		s.exempt = map[keyengine.Ref]time.Time{}
	}
	s.exempt[key] = time.Now().Add(d)
	s.mu.Unlock()
	if !renewal {
		s.notify()
	}
}

// EndExemptions undoes every [LiveSettings.Exempt].
func (s *LiveSettings) EndExemptions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exempt = nil
}

func (s *LiveSettings) isExempt(key keyengine.Ref) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	until, ok := s.exempt[key]
	return ok && time.Now().Before(until)
}

// Current returns the active settings.
func (s *LiveSettings) Current() Settings {
	s.stored.CatchUp()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settings
}

// Pauses reports whether replication between Regions a and b is paused.
func (s *LiveSettings) Pauses(a, b string) bool {
	s.stored.CatchUp()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settings.Pauses(a, b)
}

// HandoffTimeout returns the timeout for moving a key's primary to another Region: the default,
// usual, extended as needed to allow for the configured replication delays.
func (s *LiveSettings) HandoffTimeout(usual time.Duration) time.Duration {
	s.stored.CatchUp()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settings.Lag.HandoffTimeout(usual)
}

// LagChanges returns how often the lag profile has changed.
func (s *LiveSettings) LagChanges() uint64 {
	s.stored.CatchUp()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lagChanges
}

// subscribe registers r to be notified when the settings change.
func (s *LiveSettings) subscribe(r *Relay) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.subscribers == nil {
		s.subscribers = make(map[*Relay]struct{})
	}
	s.subscribers[r] = struct{}{}
}
