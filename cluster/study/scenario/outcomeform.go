package scenario

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/responsepath"
	"github.com/meridian-kms/meridian/cluster/study/scenario/language"
	"github.com/meridian-kms/meridian/replication/check/modelcheck"
)

// checkOutcome returns an error if a pattern cannot match any outcome of the current race, whatever its responses and
// states. "expect no outcome" would then check nothing, as when a comma or a role is missing.
func (r *runner) checkOutcome(pattern string) error {
	rests := []string{pattern}
	for _, choices := range outcomeParts(r.race, pattern) {
		var next []string
		for _, text := range choices {
			next = append(next, matchPrefix(rests, text)...)
		}
		rests = slices.Compact(slices.Sorted(slices.Values(next)))
	}

	isUsedUp := func(rest string) bool { return responsepath.MatchWildcard("", rest) }
	if !slices.ContainsFunc(rests, isUsedUp) {
		return fmt.Errorf("no outcome can match `%s`; write it like `%s`", pattern, r.race.Outcomes[0].Text)
	}
	return nil
}

var countPattern = regexp.MustCompile(`[1-9][0-9]*`)

// outcomeParts returns the consecutive parts of an outcome's text, each as the list of what it can be. Of the
// numbers of rotations, it lists only 1 and those in the pattern.
func outcomeParts(race *modelcheck.Race, pattern string) (parts [][]string) {
	states := slices.DeleteFunc(keyStateNames(), func(state string) bool { return state == missing })
	keys := []string{missing}
	for _, state := range states {
		for _, key := range []string{state + " PRIMARY", state + " REPLICA"} {
			keys = append(keys, key, key+" rotations 1")
			for _, count := range countPattern.FindAllString(pattern, -1) {
				keys = append(keys, key+" rotations "+count)
			}
		}
	}

	comma := []string{", "}
	for _, call := range race.Calls {
		successes := []string{"ok"}
		if call.Operation == modelcheck.Schedule {
			successes = []string{"ok PendingDeletion", "ok PendingReplicaDeletion"}
		}
		parts = append(parts, append(successes, language.ErrorCodes()...), comma)
	}
	parts[len(parts)-1] = []string{" => "}
	for range race.Regions {
		parts = append(parts, keys, comma)
	}
	return parts[:len(parts)-1]
}

// matchPrefix returns everything that can remain of the patterns after their beginning has matched text.
func matchPrefix(patterns []string, text string) []string {
	for _, c := range text {
		var rests []string
		for _, pattern := range patterns {
			literal := strings.TrimLeft(pattern, "…")
			if literal != pattern { // the wildcard can take c
				rests = append(rests, pattern)
			}
			if rest, ok := strings.CutPrefix(literal, string(c)); ok {
				rests = append(rests, rest)
			}
		}
		patterns = slices.Compact(slices.Sorted(slices.Values(rests)))
	}
	return patterns
}
