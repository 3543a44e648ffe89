package explore

import (
	"context"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// A slowdown is the state of a Lag fault.
type slowdown struct {
	operations []string    // those that have been delayed
	timer      *time.Timer // ends the lag; nil while there is none
}

// startLag injects the Lag fault at the first call of each asynchronous operation, such as ReplicateKey.
// It slows down all replication and rotation in the cluster, and starts or restarts a timer that ends the
// slowdown after Options.Lag. The caller holds s.mu.
func (s *server) startLag(ctx context.Context, r *recording, call *Call) error {
	if !call.canLag || slices.Contains(r.slowdown.operations, call.Operation) {
		return nil
	}
	delay := lagprofile.Fixed(s.options.Lag)
	profile := lagprofile.Profile{Name: "explore", Classes: map[lagprofile.Class]lagprofile.Dist{}, Rotation: delay}
	for _, class := range lagprofile.Classes() {
		profile.Classes[class] = delay
	}
	if err := s.setLag(ctx, profile); err != nil {
		return err
	}
	r.hit(call)
	r.slowdown.operations = append(r.slowdown.operations, call.Operation)
	if r.slowdown.timer != nil {
		r.slowdown.timer.Stop()
	}
	// A change can take several messages, each of which the profile delays. The timer bounds their sum.
	var timer *time.Timer
	timer = time.AfterFunc(s.options.Lag, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if r.slowdown.timer == timer { // otherwise the lag was extended or ended meanwhile
			if err := s.endLag(ctx, r); err != nil {
				r.injectErr = err
			}
		}
	})
	r.slowdown.timer = timer
	return nil
}

// endLag completes the delayed changes, if there are any.
func (s *server) endLag(ctx context.Context, r *recording) error {
	if r.slowdown.timer == nil {
		return nil
	}
	r.slowdown.timer.Stop()
	r.slowdown.timer = nil
	if err := s.setLag(ctx, s.settings.Lag); err != nil {
		return err
	}
	if _, err := s.api.AdvanceClock(ctx, s.options.Lag); err != nil {
		return err
	}
	s.awaitReplication(ctx)
	return nil
}

func (s *server) setLag(ctx context.Context, p lagprofile.Profile) error {
	return s.cluster.UpdateReplicationSettings(ctx, func(settings *replication.Settings) { settings.Lag = p })
}
