package scenario

import (
	"errors"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// lagSource is a backend whose lag profile belongs to its user.
type lagSource interface {
	LagProfile() (lagprofile.Profile, error)
}

// The shortest delays that the header "not with slow rotation|deletion" calls slow. Shorter ones may do no harm.
const (
	slowRotation = 5 * time.Minute
	slowDeletion = 48 * time.Hour
)

// parseLagConflict parses the words after "not with".
func (p *parser) parseLagConflict(words []string) error {
	switch {
	case slices.Equal(words, []string{"slow", "rotation"}):
		p.s.needsFastRotation = true
	case slices.Equal(words, []string{"slow", "deletion"}):
		p.s.needsFastDeletion = true
	default:
		return errors.New("usage: not with slow rotation|deletion")
	}
	return nil
}

// lagConflict explains why the scenario's header rules out the backend's lag profile, or returns "".
// Only the user may remove the profile, because the cluster's other clients depend on it.
func lagConflict(s *Scenario, b world.Backend) string {
	source, ok := b.(lagSource)
	if !ok || (!s.needsFastRotation && !s.needsFastDeletion) {
		return ""
	}
	profile, err := source.LagProfile()
	if err != nil {
		return "read the lag profile: " + err.Error()
	}

	const advice = ": remove it with `meridian lag set instant`"
	const multiRegion, imported = true, false
	if s.needsFastRotation && profile.RotationDuration("", "", multiRegion, imported) >= slowRotation {
		return "the cluster's lag profile makes a rotation take minutes" + advice
	}
	if s.needsFastDeletion && profile.DeletionDelay(s.Regions[0]) >= slowDeletion {
		return "the cluster's lag profile delays the deletion of a primary key by days" + advice
	}
	return ""
}
