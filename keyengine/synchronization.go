package keyengine

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
)

// isLocalChange reports whether a replica has received nothing from the primary since its previous status. The log
// records the result, because the audit log is derived from single events, which lack the previous status.
func isLocalChange(primary *family.MemberState, status *family.Status) bool {
	i := slices.IndexFunc(primary.Statuses, func(s family.Status) bool { return s.From == status.From })
	if i < 0 {
		return false
	}
	previous := primary.Statuses[i]
	if previous.Applied.Less(status.Applied) {
		return false
	}
	if primary.Record.Origin == family.OriginExternal { // each Region imports its own key material
		return true
	}
	isNew := func(id family.MaterialID) bool { return !slices.Contains(previous.Held, id) }
	return !slices.ContainsFunc(status.Held, isNew)
}
