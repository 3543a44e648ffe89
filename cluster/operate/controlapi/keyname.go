package controlapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/errkind"
	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// maxCandidates is the number of keys that the error for an ambiguous short key ID lists.
const maxCandidates = 5

var (
	// timelineKeyID matches a key ID as [timeline.ShortKey] prints it.
	timelineKeyID = regexp.MustCompile(`^(mrk-)?[0-9a-f]{8}$`)
	// consoleKeyID matches a key ID as the console shows it: the first four digits without "mrk-", and the last four
	// if another key starts alike.
	consoleKeyID = regexp.MustCompile(`^([0-9a-f]{4})(?:(?:…|\.\.\.)([0-9a-f]{4}))?$`)
)

// IsShortKeyID reports whether name is a key ID as `meridian events` or the console abbreviates it.
func IsShortKeyID(name string) bool {
	return timelineKeyID.MatchString(name) || consoleKeyID.MatchString(name)
}

// splitShortKeyID returns the possible starts and the end of the key IDs that a short one stands for.
func splitShortKeyID(name string) (prefixes []string, suffix string) {
	if parts := consoleKeyID.FindStringSubmatch(name); parts != nil {
		return []string{parts[1], "mrk-" + parts[1]}, parts[2]
	}
	return []string{name}, ""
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
	prefixes, suffix := splitShortKeyID(name)
	matches := map[string]bool{}
	consider := func(id string) {
		for _, prefix := range prefixes {
			if strings.HasPrefix(id, prefix) && strings.HasSuffix(id, suffix) {
				matches[id] = true
			}
		}
	}
	// Events reports the Regions that do not respond.
	current, _, _ := c.FilteredKeys(ctx, nil, adminapi.KeyFilter{Prefixes: prefixes})
	for _, state := range current.States {
		consider(state.KeyID)
	}
	var incomplete error
	for _, prefix := range prefixes {
		err := c.Events(ctx, nil, adminapi.EventQuery{KeyPrefix: prefix}, func(e *timeline.Entry) error {
			consider(e.Key)
			return nil
		})
		incomplete = cmp.Or(incomplete, err)
	}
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
