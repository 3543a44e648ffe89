package backup

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/layout"
)

// Values of Loss.Action.
const (
	actionDeleteBackup = "delete backup"
	actionDeleteRing   = "delete key ring"
)

// Loss is a change to an inherited file. It converts to operate.PrunedFile, which documents the
// fields.
type Loss struct {
	Action     string
	Path       string
	ClusterID  string
	Region     string
	Keys       []string
	Incomplete bool
	Accounts   map[string][]string
}

// PrunePlan lists the deletions of a Region's files that no save or expiry makes: inherited files, and key rings that
// still decrypt deleted keys.
type PrunePlan struct {
	Losses []Loss
	// Blocker is why the plan cannot be applied, or nil. Its deletions then list all keys of each file.
	Blocker error

	m        *Manager
	owner    owner
	all      bool
	cutoff   time.Time
	live     snapshot
	catalog  layout.BackupsFile
	known    *holdings      // nil until a key ring needs it
	backups  []storedBackup // that remain
	ownRings []savedRing    // that the Region's next save, or this prune, replaces
	changes  []change
}

// change is one step of a prune.
type change struct {
	Loss                 // without Keys and Accounts
	materials []material // that the file stops recovering
	// needsBackup means that the change is allowed only if the Region's own backup restores. What that recovers
	// is then no loss.
	needsBackup bool
	expired     bool // no backup needs the file, so materials may include some whose key is unknown
	apply       func(context.Context) error
}

// PlanPrune plans the cleanup of the Region's files, and changes none of them.
//
// The plan deletes the key rings that the Region's own ring can replace, and the files that are past the
// retention period, or every inherited one if all is set. It lists the keys that each change loses.
func (m *Manager) PlanPrune(ctx context.Context, all bool) (p *PrunePlan, err error) {
	p = &PrunePlan{m: m, all: all}
	if err := p.readRegion(ctx); err != nil {
		return nil, err
	}
	if m.Schedule != nil { // backups are deleted only from the schedule's destination
		p.cutoff = m.cutoff(now())
		if err := p.planBackups(ctx); err != nil {
			return nil, err
		}
	}
	if dir := p.owner.lastRingDir(p.catalog); dir != "" && !hasRing(dir) {
		m.Logf("warning: the key rings that were saved in %s cannot be found, so they are not pruned. "+
			"If its disk is not mounted, mount it and prune again", dir)
	}
	for _, dir := range m.knownRingDirs(p.catalog) {
		if err := p.planRingDir(ctx, dir); err != nil {
			return nil, err
		}
	}
	return p, p.listLosses(ctx)
}

// readRegion reads what the plan needs to know of the running Region.
func (p *PrunePlan) readRegion(ctx context.Context) (err error) {
	if p.owner, err = p.m.owner(); err != nil {
		return err
	}
	if p.catalog, err = (Catalog{p.m.Dir}).Read(); err != nil {
		return err
	}
	p.live, err = p.m.readSnapshot(ctx)
	return err
}

// Apply makes the planned changes, backups first, so that no backup outlives its key ring.
func (p *PrunePlan) Apply(ctx context.Context) error {
	if p.Blocker != nil {
		return p.Blocker
	}
	for _, c := range p.changes {
		if err := c.apply(ctx); err != nil {
			return err
		}
	}
	if p.m.Schedule == nil {
		return nil
	}
	_, err := p.m.survey(ctx, p.cutoff) // removes the deleted backups from the ledger
	return err
}

func (p *PrunePlan) planBackups(ctx context.Context) error {
	backups, err := p.m.survey(ctx, p.cutoff)
	if err != nil {
		return err
	}
	for _, b := range backups {
		due := p.all || b.time.Before(p.cutoff)
		if !due || !p.owner.inheritedBackup(b.ledgerEntry) {
			p.backups = append(p.backups, b)
			continue
		}
		state, err := readBackup(ctx, b.path)
		if err != nil {
			return err
		}
		p.changes = append(p.changes, change{
			Loss:        Loss{Action: actionDeleteBackup, Path: b.path, ClusterID: b.ClusterID},
			materials:   slices.Collect(maps.Values(state.materials)),
			expired:     b.time.Before(p.cutoff),
			needsBackup: true,
			apply:       func(ctx context.Context) error { return p.m.expireBackup(ctx, b) },
		})
	}
	return nil
}

// planRingDir plans to replace or delete each key ring in dir that the next save would leave.
func (p *PrunePlan) planRingDir(ctx context.Context, dir string) error {
	rings, err := savedRings(dir)
	if err != nil {
		return err
	}
	// A copy of the data directory must not move into a ring directory that only its original uses.
	isOwn := func(s savedRing) bool { return p.owner.saved(s) && s.name() == p.live.name() }
	hasOwnRing := slices.ContainsFunc(rings, isOwn)
	for _, s := range rings {
		if p.m.replaces(ctx, p.owner, p.live, s) {
			p.ownRings = append(p.ownRings, s)
			continue
		}
		r, ok := p.open(ctx, s)
		if !ok {
			continue
		}
		isOwnDir := hasOwnRing || (!r.Covering && r.Writer == p.owner.writer() && p.live.unlocksLike(ctx, r.savedRing))
		isAncestor := r.name() == p.live.name() && p.live.state.mayContain(r.position)
		expired := p.expired(r, rings)
		switch {
		case isOwnDir && isAncestor:
			p.planReplace(dir, r, expired)
		case p.all || expired:
			p.planDelete(dir, r, expired)
		}
	}
	return ctx.Err()
}

// openedRing is a saved key ring that a prune has opened.
type openedRing struct {
	savedRing
	ring      *keyring.Ring
	materials []material // that it decrypts, by its index and in the known backups
}

// open opens a saved key ring. It reports false if the ring is unrelated to the Region or, after a warning, if it
// does not open.
func (p *PrunePlan) open(ctx context.Context, s savedRing) (r openedRing, ok bool) {
	if !p.owner.mayBeRelated(s) { // opening it could need another cluster's passphrase
		return r, false
	}
	ring, err := openRing(ctx, s.path)
	if err != nil {
		p.m.Logf("warning: cannot open the key ring in %s, so it is not pruned; "+
			"remove the directory once no backup needs it: %v", s.path, err)
		return r, false
	}
	r = openedRing{savedRing: s, ring: ring}
	if s.Generation != ring.Generation() { // the manifest is missing, or another ring's
		files, _ := readFiles(s.path, clusterFile)
		r.manifest = describe(ring, parseCluster(files))
		r.Pinned = true // nothing records which backups need it
		if r.Life == 0 && r.Generation == p.live.Generation {
			r.Life = p.live.Life
		}
	}
	if r.Region != p.m.Name || !p.owner.related(r.ClusterID) {
		return r, false
	}
	if p.known == nil {
		p.known = p.readKnownBackups(ctx)
	}
	r.materials = p.known.decryptedBy(r)
	return r, true
}

// planReplace plans a save that replaces r, although r decrypts more.
func (p *PrunePlan) planReplace(dir string, r openedRing, expired bool) {
	if r.path != dir { // a trial restore from the top level would also use the rings that the prune deletes
		p.ownRings = append(p.ownRings, r.savedRing)
	}
	p.changes = append(p.changes, change{
		Loss:      Loss{Action: actionDeleteRing, Path: r.path, ClusterID: r.ClusterID, Incomplete: !r.Covering},
		materials: slices.DeleteFunc(r.materials, p.live.decrypts),
		expired:   expired,
		apply: func(ctx context.Context) error {
			if _, err := p.m.save(ctx, dir, p.live, usage{}, r.savedRing); err != nil {
				return p.m.saveError(dir, err)
			}
			return nil
		},
	})
}

// expired reports whether no backup needs the key ring r any more. neighbors are the rings in its directory.
// Missing backup files are not enough: the storage may only be unmounted.
func (p *PrunePlan) expired(r openedRing, neighbors []savedRing) bool {
	if !r.isDue(p.m.Schedule, p.cutoff) || len(p.known.sealedFor(r.ring)) > 0 {
		return false
	}
	mayNeedRing := func(b storedBackup) bool {
		tookOver := func(next savedRing) bool {
			sameRegion := next.ClusterID == r.ClusterID && next.Region == r.Region
			savedInBetween := !next.First.Before(r.Last) && !next.First.After(b.time)
			return sameRegion && savedInBetween && next.path != r.path
		}
		hasLaterRing := b.Scheduled && slices.ContainsFunc(neighbors, tookOver)
		sameCluster := b.ClusterID == r.ClusterID || b.unreadable
		return sameCluster && !b.failed && !b.Manual && !hasLaterRing // a manual backup pins its own ring
	}
	return !slices.ContainsFunc(p.backups, mayNeedRing)
}

// planDelete plans to delete r. Its loss is always incomplete, because the backups that need r no longer restore.
func (p *PrunePlan) planDelete(dir string, r openedRing, expired bool) {
	p.changes = append(p.changes, change{
		Loss:        Loss{Action: actionDeleteRing, Path: r.path, ClusterID: r.ClusterID, Incomplete: true},
		materials:   r.materials,
		needsBackup: true,
		expired:     expired,
		apply:       func(context.Context) error { return p.deleteRing(dir, r.savedRing) },
	})
}

// deleteRing erases a key ring. If the top level of dir links to it, the Region's newest own ring takes its place.
func (p *PrunePlan) deleteRing(dir string, s savedRing) error {
	unlock, err := lockRingDir(dir)
	if err != nil {
		return err
	}
	defer unlock()
	if s.path == dir || !s.sharesFile(dir, keystoreFile) {
		return p.m.eraseRing(dir, s)
	}
	if err := p.m.clearTopLevel(dir); err != nil {
		return err
	}
	if err := p.m.eraseRing(dir, s); err != nil {
		return err
	}
	rings, err := savedRings(dir)
	rings = slices.DeleteFunc(rings, func(s savedRing) bool { return !p.owner.saved(s) })
	if err != nil || len(rings) == 0 {
		return err
	}
	return p.m.linkTopLevel(dir, slices.MaxFunc(rings, func(a, b savedRing) int { return a.Last.Compare(b.Last) }))
}
