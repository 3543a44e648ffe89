package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/keyring"
)

// This file determines the keys that a prune loses, and the backups that survive it.

// unknownAccount is the account of key material whose key is unknown.
const unknownAccount = "*"

// listLosses fills in the keys of each planned change. A deletion loses the key material that the Region's own backup
// does not recover in a trial restore, or that the Region no longer has. It drops a change whose loss it cannot name.
func (p *PrunePlan) listLosses(ctx context.Context) error {
	var survivors *inventory
	if slices.ContainsFunc(p.changes, func(c change) bool { return c.needsBackup }) {
		survivors, p.Blocker = p.survivors(ctx)
	}
	var named []change
	for _, c := range p.changes {
		lost := c.materials
		if c.needsBackup && p.Blocker == nil {
			lost = slices.DeleteFunc(lost, func(m material) bool { return survivors.has(m) && p.live.state.has(m) })
		}
		if !c.expired && slices.ContainsFunc(lost, func(m material) bool { return m.key == keyengine.Ref{} }) {
			p.m.Logf("warning: %s is kept, because no known backup names all the keys that it would lose; "+
				"remove it yourself once no backup needs it", c.Path)
			continue
		}
		c.Region = p.m.Name
		c.Keys, c.Accounts = keysOf(lost)
		p.Losses = append(p.Losses, c.Loss)
		named = append(named, c)
	}
	p.changes = named
	return ctx.Err()
}

// keysOf returns the values of Loss.Keys and Loss.Accounts for the given key material.
func keysOf(materials []material) (keys []string, accounts map[string][]string) {
	accounts = map[string][]string{}
	for _, m := range materials {
		key := cmp.Or(m.key.KeyID, "material:"+hex.EncodeToString(m.id[:]))
		account := cmp.Or(m.key.Account, unknownAccount)
		if !slices.Contains(accounts[key], account) {
			accounts[key] = append(accounts[key], account)
			slices.Sort(accounts[key])
		}
	}
	return append([]string{}, slices.Sorted(maps.Keys(accounts))...), accounts
}

// holdings is the key material in a Region's known backups. It names the keys in the index of an earlier release, and
// shows what a key ring decrypts beyond its index.
type holdings struct {
	byLife map[clusterLife]map[materialID]material
	keys   map[materialID]keyengine.Ref // also from the running Region
	sealed []*inventory                 // the sealed backups that the Region's own key ring does not open
}

// clusterLife identifies the backups that one generation of a key ring decrypts.
type clusterLife struct {
	clusterID string
	life      uint64
}

func (p *PrunePlan) readKnownBackups(ctx context.Context) *holdings {
	h := &holdings{byLife: map[clusterLife]map[materialID]material{}, keys: map[materialID]keyengine.Ref{}}
	for id, m := range p.live.state.materials {
		h.keys[id] = m.key
	}
	backups, _ := knownBackups(ctx, p.catalog, p.m.Schedule, p.m.Name)
	for _, b := range backups {
		state, err := loadInventory(ctx, b.File)
		if err != nil || state.info.Region != p.m.Name { // a key that stays unnamed keeps its ring
			continue
		}
		for id, m := range state.materials {
			h.keys[id] = m.key
		}
		if state.info.Sealed() {
			if !state.info.decryptsWith(p.live.ring) {
				h.sealed = append(h.sealed, state)
			}
			continue
		}
		life := clusterLife{state.info.ClusterID, max(state.info.Life, 1)}
		if h.byLife[life] == nil {
			h.byLife[life] = map[materialID]material{}
		}
		maps.Copy(h.byLife[life], state.materials)
	}
	return h
}

// decryptedBy returns the key material for which a backup may need r.
func (h *holdings) decryptedBy(r openedRing) []material {
	held := h.byLife[clusterLife{r.ClusterID, max(r.Life, 1)}]
	materials, hasIndex := r.readIndex()
	for i, m := range materials {
		materials[i].key = cmp.Or(m.key, held[m.id].key, h.keys[m.id])
	}
	if !r.Covering || !hasIndex {
		materials = slices.AppendSeq(materials, maps.Values(held))
	}
	materials = slices.DeleteFunc(materials, func(m material) bool { return !r.ring.HasLeaf(m.leaf) })
	for _, state := range h.sealedFor(r.ring) {
		materials = slices.AppendSeq(materials, maps.Values(state.materials))
	}
	return materials
}

// sealedFor returns the sealed backups that need ring, or another one from before the Region's was replaced.
func (h *holdings) sealedFor(ring *keyring.Ring) []*inventory {
	return slices.DeleteFunc(slices.Clone(h.sealed), func(inv *inventory) bool { return !inv.info.decryptsWith(ring) })
}

// survivors returns the key material that can still be restored after a prune, which deletes files
// inherited from a cluster that this one was restored or copied from. It runs trial restores of the
// Region's own backups, newest first, with only its own key rings, and returns what the first successful
// one recovers. It fails if none succeeds, or if a trial cannot run.
func (p *PrunePlan) survivors(ctx context.Context) (*inventory, error) {
	ledger, err := readLedger(p.m.Dir, p.m.Name)
	if err != nil {
		return nil, err
	}
	entryOf := ledger.finder()
	rings := NewRings(ctx, nil)
	for _, s := range p.ownRings {
		rings.places = append(rings.places, s.path)
	}
	var firstFailure error
	newestFirst := slices.Insert(slices.Clone(p.catalog.Earlier[p.m.Name]), 0, p.catalog.Newest[p.m.Name])
	for _, b := range newestFirst {
		isDeleted := slices.ContainsFunc(p.changes, func(c change) bool { return sameFile(c.Path, b.File) })
		if b.File == "" || isDeleted || p.owner.inheritedBackup(entryOf(b.File)) {
			continue
		}
		info, err := Inspect(ctx, b.File)
		if err == nil && info.ClusterID != p.owner.cluster.ID { // such as the backup that it was restored from
			continue
		}
		var recovered *inventory
		if err == nil {
			recovered, err = p.recovered(ctx, rings, info)
		}
		if err == nil {
			return recovered, nil
		}
		// An error such as a full disk says nothing about the backup, unlike damage or a missing file.
		if inconclusive(err) && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("nothing can be pruned, because the trial restore of %s cannot run: %w", b.File, err)
		}
		firstFailure = cmp.Or(firstFailure, err)
	}
	if firstFailure == nil {
		return nil, usagef("%s has no backup of its own, so the inherited ones are all it has: "+
			"run `meridian backup` first", p.m.Name)
	}
	return nil, usagef("%s has no backup of its own that restores without the inherited files (%v): "+
		"run `meridian backup --keyring DIRECTORY` first", p.m.Name, firstFailure)
}

// recovered returns the key material that a trial restore of info recovers.
func (p *PrunePlan) recovered(ctx context.Context, rings *Rings, info Info) (*inventory, error) {
	if len(rings.places) == 0 {
		return nil, errors.New("it has not saved its key ring")
	}
	restored, err := rings.trial(string(p.m.Dir), info)
	if err != nil {
		return nil, err
	}
	state, err := readBackup(ctx, info.File)
	if err != nil {
		return nil, err
	}
	for _, id := range restored.Lost {
		delete(state.materials, id)
	}
	return state, nil
}

// readBackup returns the key material in a backup. A file that is damaged or gone has none.
func readBackup(ctx context.Context, file string) (*inventory, error) {
	state, err := loadInventory(ctx, file)
	if unusable(err) && ctx.Err() == nil {
		return new(inventory), nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot list the keys in %s: %w", file, err)
	}
	return state, nil
}
