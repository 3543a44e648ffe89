package explore

import (
	"fmt"
	"slices"
	"strings"
)

// A flaw is a state of a multi-Region key that is legal, but rarely intended.
type flaw struct {
	cause  Cause
	key    ref
	region string // of the replica
	text   string
}

// flaws checks each replica against its primary. Aliases and grants are compared by number, because
// their names and principals often include the Region.
func (inv inventory) flaws() (found []flaw) {
	for _, primary := range inv {
		if primary.Own.Role != "PRIMARY" {
			continue
		}
		for _, replica := range inv.family(primary.key()) {
			if replica.Own.Role != "REPLICA" || replica.deleting() {
				continue
			}
			add := func(cause Cause, format string, args ...any) {
				text := fmt.Sprintf("The primary key %q in %s ", scrub(primary.Own.Description), primary.Region)
				found = append(found, flaw{cause, primary.key(), replica.Region, text + fmt.Sprintf(format, args...)})
			}
			if primary.deleting() {
				add(undeletedReplica, "is never deleted, because its replica in %s stays %s.",
					replica.Region, replica.Own.State)
				continue
			}
			if len(replica.Own.Aliases) < len(primary.Own.Aliases) {
				missing := slices.DeleteFunc(slices.Clone(primary.Own.Aliases), func(name string) bool {
					return slices.Contains(replica.Own.Aliases, name)
				})
				add(unreplicatedAlias, "has %s, but its replica in %s does not.",
					strings.Join(missing, " and "), replica.Region)
			}
			if replica.Own.Grants < primary.Own.Grants {
				add(unreplicatedGrant, "has more grants than its replica in %s: %d and %d.",
					replica.Region, primary.Own.Grants, replica.Own.Grants)
			}
		}
	}
	return found
}

// finalStateNotes returns a note for each kind of flaw that a run without faults has introduced.
func finalStateNotes(before, after inventory) (notes []*Finding) {
	old := before.flaws()
	for _, f := range after.flaws() {
		if slices.Contains(old, f) {
			continue
		}
		i := slices.IndexFunc(notes, func(finding *Finding) bool { return finding.Cause == f.cause })
		if i < 0 {
			i = len(notes)
			notes = append(notes, &Finding{Verdict: Note, Cause: f.cause, Runs: []*Run{}})
		}
		if !slices.Contains(notes[i].Details, f.text) {
			notes[i].Details = append(notes[i].Details, f.text)
		}
	}
	return notes
}
