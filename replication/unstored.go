package replication

import (
	"slices"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
)

// A restored key can hold the ID of a material whose bytes are gone, because the material was
// crypto-shredded after the backup. The protocol knows only IDs, so a recovering Region would wait
// forever for a peer to send such a material. This file makes recovery queries account for the bytes:
//
//   - A query lists only the stored materials, so that any peer that has the others sends them.
//   - A response lists a material without bytes as both held and lacking. The recovering Region then
//     holds the ID alone too, until another peer's response brings the bytes.

// unstored returns those of a key's materials ids whose bytes the local Region does not store.
func (s *session) unstored(ref keyengine.Ref, ids []family.MaterialID) (missing []family.MaterialID) {
	if len(ids) == 0 {
		return nil
	}
	s.config.Region.View(func(v *keyengine.View) {
		for _, id := range ids {
			if _, _, ok := v.KeySecret(ref, id); !ok {
				missing = append(missing, id)
			}
		}
	})
	return missing
}

// stored returns those of a key's materials ids whose bytes the local Region stores.
func (s *session) stored(ref keyengine.Ref, ids []family.MaterialID) []family.MaterialID {
	return without(ids, s.unstored(ref, ids))
}

// addMaterials completes a response to a recovery query with the key material that it carried, and
// with the material that the peer stores and has yet to send.
func (s *session) addMaterials(c keyengine.Hear, received *messageMaterials) (keyengine.Hear, []eventlog.Secret) {
	offered := without(c.Held, c.Missing)
	c.Materials = received.materials
	c.Undelivered = without(s.unstored(c.Ref, offered), received.ids())
	return c, received.secrets
}

func without(ids, remove []family.MaterialID) []family.MaterialID {
	return slices.DeleteFunc(slices.Clone(ids), func(id family.MaterialID) bool { return slices.Contains(remove, id) })
}
