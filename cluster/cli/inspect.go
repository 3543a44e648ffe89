package cli

import (
	"context"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/region/adminapi"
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

// pointHelp describes the times that parsePoint accepts.
const pointHelp = `A time is in RFC 3339 format, or like "2026-01-31 12:00:00" or 12:00:00. Without a zone it is UTC,
and without a date it is within the last 24 hours of Region time.`

// parsePoint parses a sequence number or a time. It works without a cluster, so that bad input is
// reported before a missing cluster. It says how it has read a time that lacks a date or a zone.
func (a *app) parsePoint(ctx context.Context, text string) (adminapi.KeyQuery, error) {
	now := time.Now()
	if s, err := a.summary(ctx); err == nil {
		now = s.Time
	}
	at, err := client.ParsePoint(text, now)
	if err != nil {
		return at, err
	}

	full := time.UnixMilli(at.AtMillis).UTC().Format(time.RFC3339Nano)
	if _, err := time.Parse(time.TimeOnly, text); err == nil {
		a.noteUnlessJSON("reading %s as %s: in UTC, and within the last 24 hours of Region time", text, full)
	}
	if _, err := time.Parse(time.DateTime, text); err == nil {
		a.noteUnlessJSON("reading %s as %s: in UTC", text, full)
	}
	return at, nil
}
