package cli

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
)

// controlPlane returns the control API for a command that needs nothing from the gateway's memory.
//
// For a local cluster of processes, the API's handlers run in this process. The command then works
// while the gateway is down, and starts nodes with this binary and environment, which an upgrade
// relies on. A single-process cluster must start and stop its nodes itself.
func (a *app) controlPlane(ctx context.Context) (*controlapi.Client, error) {
	t, err := a.findTarget(ctx)
	if err != nil || t.remote != nil {
		return t.remote, err
	}
	c, err := a.open()
	if err != nil {
		return nil, err
	}
	if c.Program.Runner != nil {
		api, err := a.controlAPI(ctx)
		if !errors.Is(err, errNoGateway) && !errors.Is(err, errGatewayUnreachable) {
			return api, err
		}
	}
	return controlapi.Direct(c), nil
}

// withControlPlane is like with for a command that uses controlPlane.
func (a *app) withControlPlane(do func(context.Context, *controlapi.Client, []string) error) runFunc {
	return func(cmd *cobra.Command, args []string) error {
		api, err := a.controlPlane(cmd.Context())
		if err != nil {
			return err
		}
		return do(cmd.Context(), api, args)
	}
}

// preferGateway calls do with the gateway's control API, which alone knows the fault rules and the
// settings from startup. If a local gateway is down or hangs, do gets the same API served by this
// process from the data directory.
func (a *app) preferGateway(ctx context.Context, do func(*controlapi.Client) error) error {
	t, err := a.findTarget(ctx)
	if err != nil {
		return err
	}
	if t.remote != nil {
		return do(t.remote)
	}
	c, err := a.open()
	if err != nil {
		return err
	}
	gateway, whyUnusable := a.controlAPI(ctx)
	if whyUnusable == nil {
		return do(gateway)
	}
	if !errors.Is(whyUnusable, errNoGateway) { // a gateway that is not running has no rules to warn about
		a.note("ignoring the gateway's fault rules and stale reads: %v", whyUnusable)
	}
	return do(controlapi.Direct(c))
}
