package backup

import (
	"fmt"
	"maps"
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
	Region      string
	ClockOffset time.Duration // of Region time from the system clock
	LostKeys    []string      // sorted ARNs of the keys that lack some of their key material
	// Deletions has the date of each key that is pending deletion, in Region time. It is zero for a primary that waits
	// for the deletion of its replicas.
	Deletions map[keyengine.Ref]time.Time
	// Families has each multi-Region key that the state knows, even as deleted.
	Families map[keyengine.Ref]Family
	Lives    map[string]uint64 // the latest life of each other Region that the state has seen
}

// Family is what a Region knows of a multi-Region key.
type Family struct {
	Exists      bool
	Creating    bool           // the key has yet to arrive whole
	Incarnation family.Version // of the Region's own member, even if that is deleted
	Members     []family.Member
}

// SurveyState surveys the state of a Region.
func SurveyState(state rows.Reader, region string) Survey {
	v := keyengine.NewView(state, keyengine.Place{Partition: arn.PartitionOf(region), Region: region})
	s := Survey{
		Region:      region,
		ClockOffset: time.Duration(v.ClockOffset()) * time.Millisecond,
		Deletions:   map[keyengine.Ref]time.Time{},
		Families:    map[keyengine.Ref]Family{},
		Lives:       maps.Collect(v.Peers()),
	}
	var lost []keyengine.Ref
	for ref, id := range v.Materials() {
		_, _, stored := v.Secret(id)
		if !stored && !id.IsZero() { // the zero ID marks a rotation that never had key material
			lost = append(lost, ref)
		}
	}
	s.LostKeys = KeyARNs(region, lost)
	for ref, member := range v.Families() {
		switch member.State {
		case family.PendingDeletion:
			s.Deletions[ref] = time.UnixMilli(member.DeletionAt)
		case family.PendingReplicaDeletion:
			s.Deletions[ref] = time.Time{}
		}
		if member.Record.Multi {
			s.Families[ref] = Family{
				Exists:      member.Live(),
				Creating:    member.State == family.Creating,
				Incarnation: member.Inc,
				Members:     member.Record.Members,
			}
		}
	}
	return s
}

// RegainsFromPeer reports whether the Region will get a key back from a peer, whose key record lists it with the given
// incarnation.
func (s Survey) RegainsFromPeer(ref keyengine.Ref, incarnation string) bool {
	own, known := s.Families[ref]
	return !known || own.Creating || (!own.Exists && own.Incarnation.String() != incarnation)
}

// KeyARNs returns the ARNs of a Region's keys, sorted and without duplicates.
func KeyARNs(region string, refs []keyengine.Ref) []string {
	var arns []string
	for _, ref := range refs {
		key := arn.Key{Partition: arn.PartitionOf(region), Region: region, Account: ref.Account, ID: ref.KeyID}
		arns = append(arns, key.String())
	}
	slices.Sort(arns)
	return slices.Compact(arns)
}

// ListKeys formats the first maxListed ARNs as indented lines, for the end of a message.
func ListKeys(arns []string) string {
	text := "\n  " + strings.Join(arns[:min(len(arns), maxListed)], "\n  ")
	if len(arns) > maxListed {
		text += fmt.Sprintf("\n  and %d more", len(arns)-maxListed)
	}
	return text
}
