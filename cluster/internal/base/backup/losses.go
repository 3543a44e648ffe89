package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
)

// This file determines the keys that a prune loses, and the backups that survive it.

// listLosses fills in the keys of each planned change. A deletion loses the key material that the
// Region's own backup does not recover in a trial restore, or that the Region no longer has.
func (p *PrunePlan) listLosses(ctx context.Context) error {
	var survivors *inventory
	if slices.ContainsFunc(p.changes, func(c change) bool { return c.needsBackup }) {
		survivors, p.Refusal = p.survivors(ctx)
	}
	for _, c := range p.changes {
		lost := c.materials
		if c.needsBackup && p.Refusal == nil {
			survives := func(m material) bool { return survivors.has(m) && p.live.state.has(m) }
			lost = slices.DeleteFunc(slices.Clone(lost), survives)
		}
		c.Region = p.m.Name
		c.Keys, c.Accounts = p.keysOf(lost)
		p.Losses = append(p.Losses, c.Loss)
	}
	return ctx.Err()
}

// keysOf returns the values of Loss.Keys and Loss.Accounts for the given key material.
func (p *PrunePlan) keysOf(materials []material) (keys []string, accounts map[string][]string) {
	keys, accounts = []string{}, map[string][]string{}
	for _, m := range materials {
		ref := p.keys[m.id]
		key := cmp.Or(ref.KeyID, "material:"+hex.EncodeToString(m.id[:]))
		keys = append(keys, key)
		account := cmp.Or(m.account, ref.Account, anyAccount)
		if !slices.Contains(accounts[key], account) {
			accounts[key] = append(accounts[key], account)
			slices.Sort(accounts[key])
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), accounts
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
	rings := NewRings(ctx, nil)
	for _, s := range p.ownRings {
		rings.places = append(rings.places, s.path)
	}
	var firstFailure error
	newestFirst := slices.Insert(slices.Clone(p.catalog.Earlier[p.m.Name]), 0, p.catalog.Newest[p.m.Name])
	for _, b := range newestFirst {
		entry, listed := ledger.Files[b.File] // who wrote the file
		inherited := listed && p.owner.inheritedBackup(entry)
		if b.File == "" || inherited {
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

// recovered returns the key material that a trial restore of b recovers.
func (p *PrunePlan) recovered(ctx context.Context, rings *Rings, b Info) (*inventory, error) {
	if len(rings.places) == 0 {
		return nil, errors.New("it has not saved its key ring")
	}
	restored, err := rings.trial(string(p.m.Dir), b)
	if err != nil {
		return nil, err
	}
	state, err := p.readBackup(ctx, b.File)
	if err != nil {
		return nil, err
	}
	for _, id := range restored.Lost {
		delete(state.leaves, id)
	}
	return state, nil
}

// readBackup returns the key material in a backup, and notes the keys that it belongs to. A file that is
// damaged or gone has none.
func (p *PrunePlan) readBackup(ctx context.Context, file string) (*inventory, error) {
	var state *inventory
	err := withFile(ctx, file, func(in io.Reader) (err error) {
		state, err = readInventory(in)
		return err
	})
	switch {
	case err == nil:
		maps.Copy(p.keys, state.keys)
		return state, nil
	case errors.Is(err, fs.ErrNotExist):
		return new(inventory), nil
	case inconclusive(err), ctx.Err() != nil:
		return nil, fmt.Errorf("cannot list the keys in %s: %w", file, err)
	}
	return new(inventory), nil
}
