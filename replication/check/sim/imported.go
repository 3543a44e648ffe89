package sim

import (
	"slices"

	"github.com/meridian-kms/meridian/keyengine/family"
)

func (w *simulation) external(r, k int) bool { return w.local(r, k).Shared.External() }

// handleMaterial issues a random command that imports or deletes key material for key k in Region
// r.
func (w *simulation) handleMaterial(r, k int) {
	l := w.local(r, k)
	switch x := w.rng.IntN(12); {
	case x < 3 && l.Shared.Pending.IsZero():
		c := family.ImportMaterial{Import: w.importOf(w.newMaterial(k)), New: true}
		w.submit(r, k, "Import (new)", c)
	case x < 10:
		w.importMissing(k)
	case x < 11:
		id := family.MaterialID{}
		if w.rng.IntN(2) == 0 {
			id = l.Shared.Pending
		}
		w.submit(r, k, "DeleteMaterial", family.DeleteMaterial{Material: id})
	default: // import material that does not belong to this key
		w.submit(r, k, "Import (other bytes)", family.ImportMaterial{Import: w.importOf(w.newMaterial(k))})
	}
}

// importOf builds an import of the given key material. One in four imports has an expiry time.
func (w *simulation) importOf(id family.MaterialID) family.Import {
	m := family.Import{ID: id}
	if w.rng.IntN(4) == 0 {
		m.Expires, m.ValidTo = true, w.now+int64(1+w.rng.IntN(40))*tickMillis
		m.Lazy = w.materialCount%4 > 0 // otherwise as imported by an older release
	}
	return m
}

// importMissing imports, in most Regions, one key material that the Region lacks for key k. Clients
// must do this in each Region, because imported material is not replicated.
func (w *simulation) importMissing(k int) {
	for r := range w.regions {
		l := w.local(r, k)
		if !w.regions[r].up || !l.Live() || w.rng.IntN(4) == 0 {
			continue
		}
		for i := range l.Shared.Materials {
			if id := l.Shared.Materials[i].ID; !slices.Contains(l.Held, id) {
				c := family.ImportMaterial{Import: w.importOf(id)}
				c.Import.Description = regionNames[r]
				w.submit(r, k, "Import (again)", c)
				break
			}
		}
	}
}
