package scenario

import (
	"time"

	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// lagSource is a backend whose lag profile belongs to its user.
type lagSource interface {
	LagProfile() (lagprofile.Profile, error)
}

// No built-in scenario that waits for a rotation or deletion can pass with these delays. Shorter ones may do no harm.
const (
	slowRotation = 5 * time.Minute
	slowDeletion = 48 * time.Hour
)

// lagConflict explains why a built-in scenario would time out under the backend's lag profile, or returns "".
// Only the user may remove the profile, because the cluster's other clients depend on it.
func lagConflict(s *Scenario, w world.World) string {
	source, ok := w.(lagSource)
	if !ok || !isBuiltIn(s) {
		return ""
	}
	profile, err := source.LagProfile()
	if err != nil {
		return "read the lag profile: " + err.Error()
	}

	const advice = ": remove it with `meridian lag set instant`"
	switch s.Name {
	case "a-new-primary-without-the-old", "a-region-comes-back-after-another-took-over", "broker-wiped",
		"decrypt-through-every-fault", "fence-a-lost-replica", "flapping-link", "it-comes-back-with-all-that-it-had",
		"lossy-links", "one-way-cut", "promoted-by-force-although-it-lives", "replica-of-a-rotated-key",
		"rolling-restart", "rotation-on-a-replica-is-refused", "rotation-while-a-replica-is-away",
		"the-new-primary-is-lost-too", "the-primary-stands-still", "the-region-dies-in-a-rotation":
		const multiRegion, imported = true, false
		if profile.RotationDuration("", "", multiRegion, imported) >= slowRotation {
			return "the cluster's lag profile makes a rotation take minutes" + advice
		}
	case "it-comes-back-while-the-new-primary-is-deleted", "the-last-copy-goes-first":
		if profile.DeletionDelay(s.Regions[0]) >= slowDeletion {
			return "the cluster's lag profile delays the deletion of a primary key by days" + advice
		}
	}
	return ""
}
