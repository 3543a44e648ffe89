package controlapi

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/base/errkind"
	"github.com/meridian-kms/meridian/cluster/view/timeline"
	"github.com/meridian-kms/meridian/region/control"
)

// maxCandidates is the number of keys that the error for an ambiguous short key ID lists.
const maxCandidates = 5

// IsShortKeyID reports whether name has the form in which [timeline.ShortKey] prints a key ID.
func IsShortKeyID(name string) bool {
	digits := strings.TrimPrefix(name, "mrk-")
	return len(digits) == 8 && strings.Trim(digits, "0123456789abcdef") == ""
}

// CheckKeyName returns client.ErrUsage unless name is syntactically valid for [Inspector.FindKey].
func CheckKeyName(name string) error {
	if IsShortKeyID(name) {
		return nil
	}
	return client.CheckKeyName(name)
}

// expandKeyID returns the full ID for a short key ID, and any other name unchanged. It searches both the event
// logs, which also name deleted keys, and the current keys, whose events may have been removed.
func expandKeyID(ctx context.Context, c *client.Client, name string) (string, error) {
	if !IsShortKeyID(name) {
		return name, nil
	}
	matches := map[string]bool{}
	consider := func(id string) {
		if strings.HasPrefix(id, name) {
			matches[id] = true
		}
	}
	current, _ := c.EveryKey(ctx, 0) // Events reports the Regions that do not respond
	for _, state := range current.States {
		consider(state.KeyID)
	}
	incomplete := c.Events(ctx, nil, control.EventQuery{KeyPrefix: name}, func(e *timeline.Entry) error {
		consider(e.Key)
		return nil
	})
	incomplete = errors.Join(incomplete, ctx.Err())

	ids := slices.Sorted(maps.Keys(matches))
	switch {
	case len(ids) > 1:
		return "", fmt.Errorf("%w: %s is ambiguous, because %d key IDs start with it: use a full ID, such as %s",
			client.ErrUsage, name, len(ids), strings.Join(ids[:min(len(ids), maxCandidates)], " or "))
	case len(ids) == 0 && incomplete != nil:
		return "", fmt.Errorf("cannot find a key ID that starts with %s: %w", name, incomplete)
	case len(ids) == 0:
		return "", errkind.NotFound.Errorf("no key ID starts with %s: `meridian keys` lists the keys", name)
	case incomplete != nil:
		c.Note("%s is taken to be %s, although not every event log could be searched", name, ids[0])
	}
	return ids[0], nil
}
