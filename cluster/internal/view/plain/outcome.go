package plain

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/internal/escape"
)

// outcome describes the changes of key state and reported role that a command's heading does not already state.
func outcome(heading string, changes map[resource]change) string {
	var phrases []string
	for _, c := range changes {
		if phrase := c.phrase(heading); phrase != "" {
			phrases = append(phrases, phrase)
		}
	}
	slices.Sort(phrases)
	return escape.Line(strings.Join(slices.Compact(phrases), "; "))
}

func (c change) phrase(heading string) string {
	state, role := c.newState(heading), c.newRole(heading)
	switch {
	case state == "" && role == "":
		return ""
	case c.ofStore:
		return "keys are now " + state
	case role == "" || !c.after.early:
		return "now " + strings.TrimSpace(state+" "+role)
	case state == "":
		return "reported as " + role
	}
	return "now " + state + ", reported as " + role
}

// newState returns the key's state if it has changed, unless the heading ends with it.
func (c change) newState(heading string) string {
	state := c.after.state
	neverExisted := c.before.state == "" && state == deleted
	if state == c.before.state || neverExisted || strings.HasSuffix(heading, " is "+state) {
		return ""
	}
	return state
}

// newRole returns the key's reported role if it has changed, unless the heading states it.
func (c change) newRole(heading string) string {
	role := c.after.role
	onlyRevealed := c.before.role == "" && c.before.state == c.after.state
	stated := strings.HasSuffix(heading, strings.ToLower(role)+" is "+c.after.state)
	if role == c.before.role || onlyRevealed || stated {
		return ""
	}
	return role
}
