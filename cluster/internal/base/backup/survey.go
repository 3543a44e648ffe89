package backup

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/keyengine/rows"
)

// maxListed is the number of keys that a message names. JSON output lists all of them.
const maxListed = 20

// Survey describes what an operator must know about a restored state before starting it.
type Survey struct {
	ClockOffset time.Duration // of Region time from the system clock
	LostKeys    []string      // sorted ARNs of the keys that lack some of their key material

	region    string
	deletions map[keyengine.Ref]time.Time // of the keys that are pending deletion, in Region time
}

// SurveyState surveys the state of a Region.
func SurveyState(state rows.Reader, region string) Survey {
	v := keyengine.NewView(state, keyengine.Place{Partition: arn.PartitionOf(region), Region: region})
	s := Survey{
		ClockOffset: time.Duration(v.ClockOffset()) * time.Millisecond,
		region:      region,
		deletions:   map[keyengine.Ref]time.Time{},
	}
	var lost []keyengine.Ref
	for ref, id := range v.Materials() {
		_, _, stored := v.Secret(id)
		if !stored && !id.IsZero() { // the zero ID marks a rotation that never had key material
			lost = append(lost, ref)
		}
	}
	s.LostKeys = keyARNs(region, lost)
	for work := range v.ScheduledWork(0) {
		if member, ok := v.Family(work.Ref); ok && member.State == family.PendingDeletion {
			s.deletions[work.Ref] = time.UnixMilli(member.DeletionAt)
		}
	}
	return s
}

// DueDeletions returns the sorted ARNs of the keys that the Region deletes as soon as it starts with
// the given clock offset.
func (s Survey) DueDeletions(clockOffset time.Duration) []string {
	now := time.Now().Add(clockOffset)
	var due []keyengine.Ref
	for ref, at := range s.deletions {
		if !at.After(now) {
			due = append(due, ref)
		}
	}
	return keyARNs(s.region, due)
}

// Report logs a warning for the lost keys and one for the due deletions, if there are any.
func (s Survey) Report(clockOffset time.Duration, logf Logf) {
	if len(s.LostKeys) > 0 {
		logf("warning: %s: key material was deleted after the restore point, or the key ring cannot decrypt it. "+
			"Data encrypted with it cannot be decrypted. It belongs to:%s", s.region, listKeys(s.LostKeys))
	}
	if due := s.DueDeletions(clockOffset); len(due) > 0 {
		logf("warning: %s: the waiting period of these keys has ended, so the Region deletes them when it starts. "+
			"To keep one, restore a backup in which it is not pending deletion, or go back with --until:%s",
			s.region, listKeys(due))
	}
}

// keyARNs returns the ARNs of a Region's keys, sorted and without duplicates.
func keyARNs(region string, refs []keyengine.Ref) []string {
	var arns []string
	for _, ref := range refs {
		key := arn.Key{Partition: arn.PartitionOf(region), Region: region, Account: ref.Account, ID: ref.KeyID}
		arns = append(arns, key.String())
	}
	slices.Sort(arns)
	return slices.Compact(arns)
}

// ListKeys formats the ARNs of a Region's keys as indented lines, for the end of a message.
func ListKeys(region string, refs []keyengine.Ref) string { return listKeys(keyARNs(region, refs)) }

// listKeys formats the first maxListed ARNs as indented lines.
func listKeys(arns []string) string {
	text := "\n  " + strings.Join(arns[:min(len(arns), maxListed)], "\n  ")
	if len(arns) > maxListed {
		text += fmt.Sprintf("\n  and %d more", len(arns)-maxListed)
	}
	return text
}
