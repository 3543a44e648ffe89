package live

import (
	"context"
	"errors"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/study/scenario/world"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// FenceLost makes the other Regions treat a Region as permanently lost. It implements world.Backend.
func (be *Backend) FenceLost(ctx context.Context, region string, force bool) error {
	_, err := be.c.FenceLost(ctx, region, operate.FenceOptions{Force: force})
	return asRejection(err)
}

// ForcePromote makes a replica key the primary without the old primary's agreement. It implements
// world.Backend.
func (be *Backend) ForcePromote(ctx context.Context, account, key, region string, force bool) error {
	_, err := be.c.ForcePromote(ctx, client.KeyName{ID: key, Account: account}, region, force)
	return asRejection(err)
}

// asRejection converts the cluster's rejection of an operator command to a *world.RejectedError.
// Other errors are returned unchanged.
func asRejection(err error) error {
	var fault *adminapi.APIError
	if errors.As(err, &fault) || errors.Is(err, operate.ErrNotLost) {
		return &world.RejectedError{Reason: err.Error()}
	}
	return err
}

// KeyStates returns the state of every multi-Region key in each reachable Region.
func (be *Backend) KeyStates(ctx context.Context) ([]adminapi.KeyState, error) {
	held, _ := be.c.Client().Holdings(ctx)
	return held.States, nil
}

// membersTimeout keeps a paused node from delaying the scenario's next step.
const membersTimeout = time.Second

// Members returns a key's state in each Region that responds, including those that lack the key.
func (be *Backend) Members(ctx context.Context, keyID string) []adminapi.KeyState {
	ctx, cancel := context.WithTimeout(ctx, membersTimeout)
	defer cancel()
	// After an error, the states are still those of the Regions that responded.
	states, _, _ := be.c.Client().KeyStates(ctx, nil, client.KeyName{ID: keyID}, adminapi.KeyQuery{})
	return states
}
