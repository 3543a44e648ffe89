package view

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/keyengine/keystate"
	"github.com/meridian-kms/meridian/region/adminapi"
)

// property defines one row of a key comparison. Exactly one of shared, own and user is set.
type property struct {
	name   string // in JSON output, where it is frozen
	label  string // in text output; empty if the same as name
	shared func(*adminapi.SharedState) string
	own    func(*adminapi.OwnState) string
	user   func(*adminapi.OwnState) []string // user-supplied values, shown one per line

	sharedText func(*adminapi.SharedState) string // if set, replaces shared in text output
	onlyIf     func(adminapi.KeyState) bool       // if set, the row is omitted unless some state satisfies it
}

// value formats the property of s, which must have Known set. Multiple values are separated by
// newlines.
func (p property) value(s *adminapi.KeyState) string {
	if p.shared != nil {
		return p.shared(s.Shared)
	}
	if p.user != nil {
		return strings.Join(p.user(s.Own), "\n")
	}
	return p.own(s.Own)
}

// properties returns the rows of a key comparison in display order. Each formats one value: from the
// replicated state (shared), the Region-local state (own) or Region-local text that a user supplied
// (user). JSON output uses name, which is frozen, and text output prefers label.
//
// A key's members are its primary and replicas, and a handoff moves the primary to another Region.
func properties() []property {
	type (
		shared = adminapi.SharedState
		own    = adminapi.OwnState
	)
	return []property{
		{name: "version", shared: func(s *shared) string { return s.Version }},
		{name: "written by", shared: func(s *shared) string { return s.Writer }},
		{name: "primary", shared: func(s *shared) string { return s.Primary }},
		{name: "handing over to", label: "handoff target", shared: func(s *shared) string { return s.Handoff }},
		{name: "members", shared: members, sharedText: membersText},
		{name: "materials", shared: materials},
		// The key material that encrypts, and the one that a rotation is still replicating.
		{name: "current", shared: func(s *shared) string { return shortID(s.Current) }},
		{name: "pending", shared: func(s *shared) string { return shortID(s.Pending) }},
		{name: "rotation", shared: rotation},
		{name: "spec", shared: func(s *shared) string { return s.Spec }},
		{name: "usage", shared: func(s *shared) string { return s.Usage }},
		{name: "origin", shared: func(s *shared) string { return s.Origin }},
		// A key has ended once its primary is deleted too.
		{name: "ended", shared: func(s *shared) string { return textIf(s.Ended, "yes") }},

		{name: "role", own: func(o *own) string { return o.Role }},
		{name: "reported role", own: reportedRole, onlyIf: reportsAnotherRole},
		{name: "state", own: func(o *own) string { return o.State }},
		{name: "deletion", own: deletion},
		// A member is complete once it has held every key material.
		{name: "complete", own: func(o *own) string { return textIf(o.Complete, "yes") + textIf(!o.Complete, "no") }},
		// The incarnation tells a re-created replica from a deleted one.
		{name: "incarnation", own: func(o *own) string { return o.Incarnation }},
		// A status is a replica's numbered report of its own state to the primary.
		{name: "status no.", label: "status version", own: statusVersion},
		{name: "holds", label: "materials held", own: func(o *own) string { return lines(o.Held, shortID) }},
		{name: "imported", own: func(o *own) string { return lines(o.Imports, imported) }},
		{name: "owes", label: "unacknowledged", own: obligations},
		{name: "has heard", label: "peer status", own: peerStatus},
		{name: "hand-over", label: "handoff", own: func(o *own) string { return o.Handoff }},
		// An invariant violation halts a key. After a loss of log records, it waits for its peer Regions.
		{name: "halted", own: func(o *own) string { return o.Halted }},
		{name: "waits to hear", label: "waiting for", own: awaitedRegions},
		{name: "role went", label: "past handoffs", own: func(o *own) string { return lines(o.Handoffs, handoff) }},
		{name: "created", own: func(o *own) string { return shortTime(o.CreatedAt) }},
		{name: "description", user: func(o *own) []string { return []string{o.Description} }},
		{name: "policy", own: policy},
		{name: "tags", user: func(o *own) []string { return o.Tags }},
		{name: "aliases", user: func(o *own) []string { return o.Aliases }},
		{name: "grants", own: func(o *own) string { return textIf(o.Grants > 0, fmt.Sprint(o.Grants)) }},
	}
}

// shortID abbreviates a key material ID to eight characters for display.
func shortID(id string) string { return fmt.Sprintf("%.8s", id) }

func textIf(cond bool, text string) string {
	if cond {
		return text
	}
	return ""
}

func lines[T any](list []T, show func(T) string) string {
	shown := make([]string, 0, len(list))
	for _, v := range list {
		shown = append(shown, show(v))
	}
	return strings.Join(shown, "\n")
}

func obligations(o *adminapi.OwnState) string    { return lines(o.Obligations, formatPending) }
func awaitedRegions(o *adminapi.OwnState) string { return strings.Join(o.AwaitedRegions, "\n") }

func members(s *adminapi.SharedState) string {
	format := func(m adminapi.ListedMember) string { return m.Region + " " + m.Incarnation + departureText(m) }
	return lines(s.Members, format)
}

func membersText(s *adminapi.SharedState) string {
	return lines(s.Members, func(m adminapi.ListedMember) string {
		return m.Region + departureText(m) + "\n  added in " + m.Incarnation
	})
}

func departureText(m adminapi.ListedMember) string {
	return textIf(m.Gone && !m.Fenced, " gone") + textIf(m.Fenced, " lost")
}

func reportedRole(s *adminapi.OwnState) string { return cmp.Or(s.ReportedRole, s.Role) }

func reportsAnotherRole(s adminapi.KeyState) bool { return s.Known && s.Own.ReportedRole != "" }

func materials(s *adminapi.SharedState) string {
	return lines(s.Materials, func(m adminapi.Material) string {
		marks := textIf(m.ID == s.Current, " current") + textIf(m.ID == s.Pending, " pending")
		return fmt.Sprintf("%d: %s%s", m.Number, shortID(m.ID), marks)
	})
}

func statusVersion(s *adminapi.OwnState) string {
	return textIf(s.StatusVersion > 0, fmt.Sprint(s.StatusVersion))
}

func peerStatus(s *adminapi.OwnState) string { return lines(s.ReplicaStatuses, formatKnownStatus) }

func rotation(s *adminapi.SharedState) string {
	if s.Rotation == nil {
		return ""
	}
	return fmt.Sprintf("every %d days\n%s", s.Rotation.PeriodDays, shortTime(s.Rotation.NextAt))
}

func deletion(s *adminapi.OwnState) string {
	switch {
	case s.DeletionAt != "":
		return shortTime(s.DeletionAt)
	case s.WindowDays > 0:
		return fmt.Sprintf("%d days after\nthe replicas", s.WindowDays)
	}
	return ""
}

func imported(imported adminapi.Imported) string {
	return shortID(imported.ID) + textIf(imported.ValidTo != "", " until "+imported.ValidTo)
}

func formatPending(m adminapi.PendingMessage) string { return m.Kind + " to " + m.To }

func formatKnownStatus(s adminapi.ReplicaStatus) string {
	if s.Ready > 0 && s.State == keystate.Enabled { // State is the stored one, which the API shows as Updating
		s.State = keystate.Updating
	}
	return fmt.Sprintf("%s: %d\n  %s at %s", s.From, s.StatusVersion, s.State, s.Applied)
}

func handoff(r adminapi.HandoffRecord) string { return fmt.Sprintf("%d: to %s", r.Epoch, r.To) }

// policy returns a short hash of the key policy, because the full text does not fit in a column.
func policy(s *adminapi.OwnState) string {
	if s.Policy == "" {
		return ""
	}
	return fmt.Sprintf("sha256 %.4x", sha256.Sum256([]byte(s.Policy)))
}

// shortTime drops the fractional seconds and zone from an RFC 3339 time, to keep columns narrow.
func shortTime(at string) string {
	return strings.Replace(fmt.Sprintf("%.19s", at), "T", " ", 1)
}
