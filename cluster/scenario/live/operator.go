package live

import (
	"context"
	"errors"

	"github.com/meridian-kms/meridian/cluster"
	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/scenario/world"
	"github.com/meridian-kms/meridian/region/control"
)

// FenceLost makes the other Regions treat a Region as permanently lost. It implements world.World.
func (w *World) FenceLost(ctx context.Context, region string, force bool) error {
	_, err := w.c.FenceLost(ctx, region, force)
	return asRejection(err)
}

// ForcePromote makes a replica key the primary without the old primary's agreement. It implements
// world.World.
func (w *World) ForcePromote(ctx context.Context, account, key, region string, force bool) error {
	_, err := w.c.ForcePromote(ctx, client.KeyName{ID: key, Account: account}, region, force)
	return asRejection(err)
}

// asRejection converts the cluster's rejection of an operator command to a *world.RejectedError.
// Other errors are returned unchanged.
func asRejection(err error) error {
	var fault *control.Fault
	if errors.As(err, &fault) || errors.Is(err, cluster.ErrNotLost) {
		return &world.RejectedError{Reason: err.Error()}
	}
	return err
}

// KeyStates returns the state of every multi-Region key in each reachable Region.
func (w *World) KeyStates(ctx context.Context) ([]control.KeyState, error) {
	held, _ := w.c.Client().Holdings(ctx)
	return held.States, nil
}
