package virtual

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// This file implements the replication settings. The relay applies the lag profile's delays. While
// replication is paused, the relay sends nothing and the simulated network drops arriving packets.

// SetLag activates a profile of replication delays. It implements world.Backend.
func (be *Backend) SetLag(_ context.Context, p lagprofile.Profile) error {
	return be.updateSettings(func(s *replication.Settings) { s.Lag = p })
}

// PauseSync pauses or resumes replication to and from a Region. It implements world.Backend.
func (be *Backend) PauseSync(_ context.Context, region string, paused bool) error {
	regions := []string{region}
	if region == "" {
		regions = be.Regions()
	}
	return be.updateSettings(func(s *replication.Settings) {
		s.Paused = slices.DeleteFunc(slices.Clone(s.Paused), func(r string) bool { return slices.Contains(regions, r) })
		if paused {
			s.Paused = slices.Sorted(slices.Values(append(s.Paused, regions...)))
		}
	})
}

func (be *Backend) updateSettings(change func(*replication.Settings)) error {
	d := be.settings.Current()
	d.Format, d.Version = replication.SettingsFormat, d.Version+1
	change(&d)
	for _, s := range be.regions {
		s.settingsChanged = true
	}
	defer be.recordFaults()
	return be.settings.Set(d)
}

// recordChanges records when multi-Region keys changed, because the configured replication delays
// count from that time.
func (n *node) recordChanges(at int64, refs []keyengine.Ref) {
	profile := n.region.backend.settings.Current().Lag
	if profile.Instant() {
		return
	}
	n.repl.View(func(v *keyengine.View) {
		for _, ref := range refs {
			if l, ok := v.Family(ref); ok && l.Record.Multi {
				n.dates.Note(&profile, ref, l, at)
			}
		}
	})
}
