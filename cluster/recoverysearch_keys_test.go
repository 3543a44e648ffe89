package cluster_test

import (
	"errors"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/base/testkit"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/region/control"
)

// This file holds the steps of backupSearch that destroy key material.

func without(keys []regionKey, key regionKey) []regionKey {
	return slices.DeleteFunc(slices.Clone(keys), func(k regionKey) bool { return k == key })
}

func (s *backupSearch) user(region string) kmstest.User {
	return s.c.KMS(region).Trying(testkit.ElectionAttempts)
}

// deleteKey deletes a key and waits until its material is destroyed. It prefers old keys, which
// are in the most backups.
func (s *backupSearch) deleteKey() {
	// A primary cannot be deleted while it has a replica.
	keys := without(without(s.live, regionKey{east, s.shared}), s.imported)
	if len(keys) > 0 {
		s.scheduleDeletion(keys[s.IntN(min(len(keys), 3))])
		s.finishDeletions()
	}
}

// cancelledDeletion backs up a key while it is pending deletion, and again after the deletion has
// been cancelled.
func (s *backupSearch) cancelledDeletion() {
	key := s.createKey(s.randomRegion(), false)
	s.scheduleDeletion(key)
	s.scheduledBackup()
	s.cancelDeletion(key)
	s.scheduledBackup()
}

func (s *backupSearch) scheduleDeletion(key regionKey) {
	s.t.Logf("schedule the deletion of %v", key)
	in := &kms.ScheduleKeyDeletionInput{KeyId: &key.id, PendingWindowInDays: new(int32(7))}
	must(s.t, second(s.user(key.region).ScheduleKeyDeletion(s.t.Context(), in)))
	s.live, s.pending = without(s.live, key), append(s.pending, key)
}

// finishDeletions lets the waiting period of every pending deletion end.
func (s *backupSearch) finishDeletions() {
	must(s.t, s.c.AdvanceClock(s.t.Context(), 9*24*time.Hour, func(view.DueEvent) error { return nil }))
	for _, key := range s.pending {
		s.awaitDestroyed(key, 1)
		s.deleted[key] = true
		s.destroyed(key, func(generation string) bool { return !s.spared[generation] && !s.unsure[generation] })
	}
	s.pending = nil
	if s.IntN(2) == 0 {
		s.shred()
	}
}

// shred runs the supervisor's shredding task. That saves the current key ring beside the older ones that
// it shreds, so a generation may get its first copy here, which then stays for one retention period.
func (s *backupSearch) shred() {
	saved := map[string]bool{}
	for _, ring := range findRings(s.t, s.c.File.Backups.Keyring) {
		saved[ring.Generation()] = true
	}
	must(s.t, s.c.Shred(s.t.Context()))
	for _, region := range s.c.File.Names() {
		if generation := s.generation(region); !saved[generation] {
			s.ringUses = append(s.ringUses, ringUse{generation: generation, at: time.Now()})
		}
	}
}

// destructions counts the times that a key's material was destroyed.
func (s *backupSearch) destructions(key regionKey) (count int, err error) {
	node, err := control.Connect(s.c.Program.Network, s.c.Dir, s.c.Leader(key.region))
	if err != nil {
		return 0, err
	}
	for e, err := range node.Events(s.t.Context(), control.EventQuery{}) {
		if err != nil {
			return 0, err
		}
		if e.Type == "KeyMaterialDestroyed" && e.Key == key.id {
			count++
		}
	}
	return count, nil
}

func (s *backupSearch) awaitDestroyed(key regionKey, times int) {
	kmstest.Eventually(s.t, "the key material is destroyed", func() error {
		count, err := s.destructions(key)
		if err == nil && count < times {
			return errors.New("no KeyMaterialDestroyed event")
		}
		return err
	})
}

// destroyed updates the model after the running cluster has destroyed a key's material. mustShred
// selects those of the cluster's key ring generations that must lose it.
func (s *backupSearch) destroyed(key regionKey, mustShred func(generation string) bool) {
	if !slices.Contains(s.pendingAtCopy, key) {
		s.deletedOnPurpose = append(s.deletedOnPurpose, key)
		s.loseInAdopted()
	}
	var materials []wrappedMaterial
	for _, b := range s.backups {
		if b.from == s.searchCluster && !s.spared[b.generation] {
			b.lost[key] = true
		}
		for _, m := range b.materials {
			if m.key == key {
				materials = append(materials, m)
			}
		}
	}
	for _, generation := range s.ownGenerations(key.region) {
		for _, m := range materials {
			if mustShred(generation) {
				s.toShred[key.region] = append(s.toShred[key.region], shredding{s.searchCluster, generation, m})
			}
		}
	}
}

// ownGenerations returns the generations of the running cluster's saved key rings of a Region.
func (s *backupSearch) ownGenerations(region string) (generations []string) {
	for _, ring := range findRings(s.t, s.store) {
		if s.wrote(s.searchCluster, ring) && ring.Region() == region {
			generations = append(generations, ring.Generation())
		}
	}
	return generations
}

// reimport deletes the imported key's material and imports it again.
func (s *backupSearch) reimport() {
	key := s.imported
	if !slices.Contains(s.live, key) {
		return
	}
	s.t.Logf("delete and import the material of %v", key)
	before, err := s.destructions(key)
	must(s.t, err)
	must(s.t, second(s.user(key.region).DeleteImportedKeyMaterial(s.t.Context(), &kms.DeleteImportedKeyMaterialInput{KeyId: &key.id})))
	s.awaitDestroyed(key, before+1)
	// Earlier generations may keep material that the Region holds again.
	current := s.generation(key.region)
	s.destroyed(key, func(generation string) bool { return generation == current })
	importMaterial(s.t, s.c, key.region, key.id)
}

// deleteShreddedKeys deletes once more the keys that an older backup brought back without their
// material. Until then `meridian verify` rightly reports the material as missing.
func (s *backupSearch) deleteShreddedKeys() {
	for key := range s.deleted {
		if _, err := s.user(key.region).Describe(key.id); kmstest.Code(err) == "NotFoundException" {
			continue
		}
		if s.decrypt(s.c, []regionKey{key}) != nil {
			s.scheduleDeletion(key)
		}
	}
	s.finishDeletions()
}
