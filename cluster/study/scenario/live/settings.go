package live

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// lagChange records that a scenario has replaced the user's lag profile with its own.
type lagChange struct{ user, own lagprofile.Profile }

// userProfile returns the profile that the cluster should have after the scenario, given the active one. A profile
// that the user has set in the meantime stays. A user who only removed the scenario's delays gets theirs back.
func (c *lagChange) userProfile(active lagprofile.Profile) lagprofile.Profile {
	if c == nil {
		return active
	}
	removed := hasDelays(c.own) && !hasDelays(active)
	if removed || sameProfile(active, c.own) {
		return c.user
	}
	return active
}

func hasDelays(p lagprofile.Profile) bool { return !p.Instant() || len(p.LocalDelays()) > 0 }

// sameProfile compares profiles as they are stored, where an empty map equals a missing one.
func sameProfile(a, b lagprofile.Profile) bool {
	storedA, errA := json.Marshal(a)
	storedB, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(storedA, storedB)
}

// LagProfile returns the cluster's active lag profile.
func (be *Backend) LagProfile() (lagprofile.Profile, error) {
	settings, err := be.c.Client().ReplicationSettings()
	return settings.Lag, err
}

// SetLag activates a profile of replication delays. It implements world.Backend.
func (be *Backend) SetLag(ctx context.Context, p lagprofile.Profile) error {
	// Record only a profile that will be stored. Otherwise Close would take the previous one for the user's.
	if err := errors.Join(be.c.CheckLag(&p), p.Validate()); err != nil {
		return err
	}
	return be.c.UpdateReplicationSettings(ctx, func(s *replication.Settings) {
		be.mu.Lock()
		defer be.mu.Unlock()
		be.lag = &lagChange{user: be.lag.userProfile(s.Lag), own: p}
		s.Lag = p
	})
}

// PauseSync pauses or resumes replication to and from a Region. It implements world.Backend.
func (be *Backend) PauseSync(ctx context.Context, region string, paused bool) error {
	settings, err := be.c.Client().ReplicationSettings()
	if err != nil {
		return err
	}
	be.mu.Lock()
	for _, name := range be.Regions() {
		_, saved := be.wasPaused[name]
		if !saved && (region == "" || region == name) {
			be.wasPaused[name] = slices.Contains(settings.Paused, name)
		}
	}
	be.mu.Unlock()
	return be.c.PauseSync(ctx, region, paused)
}

// restoreSettings undoes the scenario's changes to the replication settings, and keeps those of others.
func (be *Backend) restoreSettings(ctx context.Context) error {
	if be.lag == nil && len(be.wasPaused) == 0 {
		return nil
	}
	return be.c.UpdateReplicationSettings(ctx, func(s *replication.Settings) {
		s.Lag = be.lag.userProfile(s.Lag)
		for region, paused := range be.wasPaused {
			s.Paused = slices.DeleteFunc(s.Paused, func(r string) bool { return r == region })
			if paused {
				s.Paused = append(s.Paused, region)
			}
		}
		slices.Sort(s.Paused)
	})
}
