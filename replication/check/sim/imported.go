package sim

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
)

func (s *simulation) external(r, k int) bool { return s.local(r, k).Record.External() }

// handleMaterial issues a random command that imports or deletes key material for key k in Region
// r.
func (s *simulation) handleMaterial(r, k int) {
	l := s.local(r, k)
	switch x := s.rng.IntN(12); {
	case x < 3 && l.Record.Pending.IsZero():
		c := family.ImportMaterial{Import: s.importOf(s.newMaterial(k)), New: true}
		s.submit(r, k, "Import (new)", c)
	case x < 10:
		s.importMissing(k)
	case x < 11:
		id := family.MaterialID{}
		if s.rng.IntN(2) == 0 {
			id = l.Record.Pending
		}
		s.submit(r, k, "DeleteMaterial", family.DeleteMaterial{Material: id})
	default: // import material that does not belong to this key
		s.submit(r, k, "Import (other bytes)", family.ImportMaterial{Import: s.importOf(s.newMaterial(k))})
	}
}

// importOf builds an import of the given key material. One in four imports has an expiry time.
func (s *simulation) importOf(id family.MaterialID) family.Import {
	m := family.Import{ID: id}
	if s.rng.IntN(4) == 0 {
		m.Expires, m.ValidTo = true, s.now+int64(1+s.rng.IntN(40))*tickMillis
		m.Lazy = s.materialCount%4 > 0 // otherwise as imported by an older release
	}
	return m
}

// importMissing imports, in most Regions, one key material that the Region lacks for key k. Clients
// must do this in each Region, because imported material is not replicated.
func (s *simulation) importMissing(k int) {
	for r := range s.regions {
		l := s.local(r, k)
		if !s.regions[r].up || !l.Live() || s.rng.IntN(4) == 0 {
			continue
		}
		for i := range l.Record.Materials {
			if id := l.Record.Materials[i].ID; !slices.Contains(l.Held, id) {
				c := family.ImportMaterial{Import: s.importOf(id)}
				c.Import.Description = regionNames[r]
				s.submit(r, k, "Import (again)", c)
				break
			}
		}
	}
}
