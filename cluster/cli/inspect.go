package cli

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/server/controlapi"
	"github.com/meridian-kms/meridian/region/control"
)

// inspector returns read-only access to the target, through its data directory or over HTTP.
func (a *app) inspector(ctx context.Context) (controlapi.Inspector, error) {
	t, err := a.findTarget(ctx)
	if err != nil {
		return nil, err
	}
	if t.remote != nil {
		return t.remote.Inspector(), nil
	}
	c, err := client.Open(t.dir, a.note)
	if err != nil {
		return nil, err
	}
	return controlapi.Inspect(c), nil
}

// inspectKey is like inspector, and also resolves a key ID, alias or ARN. It rejects a malformed
// name before contacting the target.
func (a *app) inspectKey(
	ctx context.Context, name string, regions []string,
) (controlapi.Inspector, client.KeyName, error) {
	if err := controlapi.CheckKeyName(name); err != nil {
		return nil, client.KeyName{}, err
	}
	in, err := a.inspector(ctx)
	if err != nil {
		return nil, client.KeyName{}, err
	}
	key, err := in.FindKey(ctx, a.env("MERIDIAN_ACCOUNT"), name, regions)
	return in, key, err
}

// inspectWithKeyFilter is like inspector, for a command with an optional --key filter. If *name is
// set, it is replaced with the key's ID.
func (a *app) inspectWithKeyFilter(ctx context.Context, name *string, regions []string) (controlapi.Inspector, error) {
	if *name == "" {
		return a.inspector(ctx)
	}
	in, key, err := a.inspectKey(ctx, *name, regions)
	*name = key.ID
	return in, err
}

// summary returns the target's Regions and Region time.
func (a *app) summary(ctx context.Context) (controlapi.Summary, error) {
	in, err := a.inspector(ctx)
	if err != nil {
		return controlapi.Summary{}, err
	}
	return in.Summary(ctx)
}

// parsePoint parses a sequence number or a time. It works without a cluster, so that bad input is
// reported before a missing cluster.
func (a *app) parsePoint(ctx context.Context, text string) (control.Point, error) {
	now := time.Now()
	if s, err := a.summary(ctx); err == nil {
		now = s.Time
	}
	return client.ParsePoint(text, now)
}
