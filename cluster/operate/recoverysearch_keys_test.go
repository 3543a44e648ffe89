package operate_test

import (
	"errors"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/kms"

	"github.com/meridian-kms/meridian/cluster/internal/testkit"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/region/adminapi"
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
	}
	s.pending = nil
}

// destructions counts the times that a key's material was destroyed.
func (s *backupSearch) destructions(key regionKey) (count int, err error) {
	node, err := adminapi.Connect(s.c.Program.Network, s.c.Dir, s.c.Leader(key.region))
	if err != nil {
		return 0, err
	}
	for e, err := range node.Events(s.t.Context(), adminapi.EventQuery{}) {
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

// reimport deletes the imported key's material and imports it again.
func (s *backupSearch) reimport() {
	s.toggleImport()
	s.toggleImport()
}

// toggleImport deletes the imported key's material, or imports it if it is missing.
func (s *backupSearch) toggleImport() {
	key := s.imported
	if _, err := s.user(key.region).Describe(key.id); kmstest.Code(err) == "NotFoundException" {
		return
	}
	if !slices.Contains(s.live, key) {
		s.t.Logf("import the material of %v", key)
		importMaterial(s.t, s.c, key.region, key.id)
		s.live = append(s.live, key)
		return
	}
	s.t.Logf("delete the material of %v", key)
	before, err := s.destructions(key)
	must(s.t, err)
	in := &kms.DeleteImportedKeyMaterialInput{KeyId: &key.id}
	must(s.t, second(s.user(key.region).DeleteImportedKeyMaterial(s.t.Context(), in)))
	s.awaitDestroyed(key, before+1)
	s.live = without(s.live, key)
}

// deleteShreddedKeys deletes once more the keys that a pruned backup brought back without their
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
