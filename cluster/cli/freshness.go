package cli

import (
	"context"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
)

// warnIfStale returns a context whose queries warn if their view of one of regions (any, if empty) may not be current.
func (a *app) warnIfStale(ctx context.Context, regions ...string) context.Context {
	return freshness.Watch(ctx, func(n freshness.Notice) {
		selected := len(regions) == 0 || n.Region == "" || slices.Contains(regions, n.Region)
		if selected && n.Text != "" {
			a.noteUnlessJSON("%s", n.Text)
		}
	})
}

// noteUnlessJSON is like note, for a line that only people need.
func (a *app) noteUnlessJSON(format string, args ...any) {
	if !a.json {
		a.note(format, args...)
	}
}
