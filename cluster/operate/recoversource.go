package operate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/backup/survivor"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/internal/shellquote"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/statedb"
	"github.com/meridian-kms/meridian/region/storage/watermark"
)

// This file selects the state from which a Region is recovered.

// candidate is a possible source for a recovery: a node's extracted state, or a backup.
type candidate struct {
	name       string
	file       string
	meta       statedb.Meta
	ring       *keyring.Ring
	latestLife uint64 // in the node's log
	intact     bool   // the node can run with its files; false after an interrupted recovery
	forked     bool   // its files are from another run of the Region

	// If the source is a backup, these fields are set instead of those that describe a node.
	backup backup.Info
	rings  *backup.Rings
}

// chooseSource selects the state to recover from: an empty state or a backup if the options ask for one,
// and otherwise the surviving node with the most recent log. Without Force, it rejects a recovery that
// would lose data needlessly.
func (r *recoverer) chooseSource(ctx context.Context) (best candidate, err error) {
	best, readableVoters, err := r.bestSurvivor(ctx)
	if err != nil {
		return best, err
	}
	voters := r.voters.Count
	hasSurvivor := best.name != ""
	wantsSurvivor := !r.from.Empty && r.from.Backup == ""
	switch {
	case readableVoters > voters/2 && !r.from.Force && r.awaitsFirstLeader(best.latestLife):
		return best, r.alreadyRecovered()
	case readableVoters > voters/2 && !r.from.Force:
		return best, fmt.Errorf("%d of %d voting nodes of %s can be read, which is a majority: "+
			"`meridian start %s` loses no data; use --force to recover anyway",
			readableVoters, voters, r.region.Name, r.region.Name)
	case wantsSurvivor:
		if !hasSurvivor {
			return best, r.noSurvivorError(ctx)
		}
		r.warnOfBackupAhead(ctx, best)
		return best, nil
	case hasSurvivor && !r.from.Force: // an empty state or an older backup would discard the survivor's data
		if r.from.Backup != "" && !r.from.Partial {
			saved, err := r.backup(ctx)
			if err != nil {
				return saved, err
			}
			if len(r.from.Until) == 0 && r.backupAhead(ctx, saved.backup.File, best) {
				return saved, nil
			}
			// A node is nearly always ahead of its backup, because even the use of a key is logged.
			allDamaged := readableVoters == 0 && !best.intact
			if allDamaged && backup.HasAllMaterial(ctx, saved.backup.File, best.file) {
				return saved, nil
			}
		}
		command := []string{"meridian", "recover-region", r.region.Name, "--accept-data-loss"}
		if !best.intact { // it may have lost its key ring
			for _, location := range r.from.Keys {
				command = append(command, "--keyring", location)
			}
		}
		return best, fmt.Errorf("node %s survives with log record %d of %s: "+
			"`%s` recovers from that node; use --force to ignore it",
			best.name, best.meta.Seq, r.region.Name, shellquote.Join(command...))
	case r.from.Empty:
		if err := r.checkNoBackup(ctx); err != nil {
			return best, err
		}
		return r.emptySource()
	}
	return r.backup(ctx)
}

func (r *recoverer) noSurvivorError(ctx context.Context) error {
	err := fmt.Errorf("no node of %s can be read, so none can supply the state to recover from", r.region.Name)
	if len(r.from.Keys) > 0 && backup.NewRings(ctx, r.from.Keys).Current(r.snapshot(), r.region.Name) == nil {
		return fmt.Errorf("%w. No key ring from after the last recovery could be opened with --keyring: "+
			"first check its path and any passphrase", err)
	}
	return err
}

// backupAhead reports whether the backup in file has more than a surviving node. The catalog does not know a file
// that was moved or downloaded, so only its log can show that.
func (r *recoverer) backupAhead(ctx context.Context, file string, node candidate) bool {
	return survivor.BackupAhead(ctx, r.Dir, r.snapshot().ID, file, node.meta) || backup.Extends(ctx, file, node.file)
}

// backupSearchTimeout keeps unreachable backup storage from blocking a recovery that does not need it.
const backupSearchTimeout = 30 * time.Second

// warnOfBackupAhead warns if a known backup has more than the node that the Region is recovered from.
func (r *recoverer) warnOfBackupAhead(ctx context.Context, node candidate) {
	if len(r.from.Until) > 0 { // the operator does not want the latest state
		return
	}
	ctx, cancel := context.WithTimeout(ctx, backupSearchTimeout)
	defer cancel()
	saved, err := backup.Catalog{Dir: r.Dir}.NewestUsable(ctx, r.snapshot(), r.region.Name)
	if err != nil || saved == nil || !survivor.BackupAhead(ctx, r.Dir, r.snapshot().ID, saved.File, node.meta) {
		return
	}
	r.Note("warning: a backup has more than node %s. To use it instead, before clients write again, run "+
		"`meridian stop %s` and `meridian recover-region %[2]s --accept-data-loss --force %s`",
		node.name, r.region.Name, backupFlags(saved))
}

// checkNoBackup keeps an empty recovery from giving up a backup that the cluster knows, unless it is forced.
func (r *recoverer) checkNoBackup(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, backupSearchTimeout)
	defer cancel()
	saved, err := backup.Catalog{Dir: r.Dir}.NewestUsable(ctx, r.snapshot(), r.region.Name)
	switch {
	case err != nil:
		r.Note("warning: %s may have a backup, but the list of backups cannot be read: %v", r.region.Name, err)
	case saved != nil && r.from.Force:
		r.Note("warning: giving up the backup %s, which `meridian restore` can still use", saved.File)
	case saved != nil:
		return fmt.Errorf("%s has a backup, whose keys --empty would give up: `meridian recover-region %[1]s "+
			"--accept-data-loss %s` recovers from it; add --force to ignore it", r.region.Name, backupFlags(saved))
	}
	return nil
}

func backupFlags(b *layout.Backup) string {
	return shellquote.Join("--backup", b.File, "--keyring", cmp.Or(b.Keyring, "DIRECTORY"))
}

// emptySource returns the state of a Region without keys, with a newly generated key ring.
func (r *recoverer) emptySource() (s candidate, err error) {
	s.file = filepath.Join(r.temp, "empty")
	if s.ring, err = keyring.New(r.snapshot().ID, r.region.Name, rand.Reader); err != nil {
		return s, err
	}
	out, err := os.OpenFile(s.file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return s, err
	}
	s.meta, err = rebirth.Empty(r.snapshot().ID, r.region.Name, s.file+".scratch", out)
	return s, errors.Join(err, out.Close())
}

// backup selects the backup to recover from, and returns it with the key rings to decrypt it. If
// r.from.Backup is a directory, it takes the newest usable backup there that this data directory wrote, or else
// the only history. Only the result's backup and rings fields are set.
func (r *recoverer) backup(ctx context.Context) (s candidate, err error) {
	accept := func(info backup.Info) error {
		switch {
		case info.Region != r.region.Name:
			return fmt.Errorf("%w: %s is a backup of %s, not of %s", ErrUsage, info.File, info.Region, r.region.Name)
		case !backup.BelongsTo(info, r.snapshot()) && !r.from.Force:
			return fmt.Errorf("%s is a backup of cluster %s, but this is cluster %s: "+
				"use --force if this cluster was restored from that one",
				info.File, info.ClusterID, r.snapshot().ID)
		}
		return nil
	}
	s.rings = backup.NewRings(ctx, r.from.Keys) // searches the locations that the operator named
	s.rings.Partial = r.from.Partial
	catalog := &backup.Catalog{Dir: r.Dir}
	selection := backup.Selection{Region: r.region.Name, Accept: accept, Catalog: catalog, Logf: r.Note}
	chosen, _, err := s.rings.Select(r.from.Backup, selection)
	if err != nil {
		return s, err
	}
	s.backup = chosen[0]
	return s, accept(s.backup) // Select does not call accept for a single file
}

// copyError means that the temporary copy of a node's state could not be made, which says nothing about the node.
type copyError struct{ error }

func (e copyError) Unwrap() error { return e.error }

// goneError means that a node has nothing to recover from: its files were inspected, or its machine does not
// respond, and the operator has accepted its loss.
type goneError struct{ error }

var errNotJoined = errors.New("the node had not finished joining")

// bestSurvivor extracts the state of every readable node and returns the one with the most recent log.
// Unreadable nodes are added to r.result.Unread. If no node can be read, best.name is empty.
// Without Force, it fails if a node cannot be read but is not gone, because that node may have the most. It fails even
// with Force if the copy of a node cannot be written.
//
// readable counts the intact voters, which could still form a quorum.
func (r *recoverer) bestSurvivor(ctx context.Context) (best candidate, readable int, err error) {
	for i, n := range r.region.Nodes {
		s := candidate{name: n.Name, file: filepath.Join(r.temp, fmt.Sprintf("state-%d", i+1))}
		extract := r.extract
		if n.Remote {
			extract = r.fetch
		}
		if err := extract(ctx, &s, n); err != nil {
			if errors.As(err, new(copyError)) || layout.IsDiskFull(err) {
				return best, 0, fmt.Errorf("cannot copy the state of node %s, so nothing was changed: %w", n.Name, err)
			}
			if !errors.As(err, new(goneError)) && !r.from.Force {
				return best, 0, fmt.Errorf("node %s may be intact, but cannot be read: %w; %s, "+
					"or use --force to give up its data", n.Name, err, cmp.Or(fileerr.Advice(err), "remove the cause"))
			}
			r.result.Unread = append(r.result.Unread, fmt.Sprintf("%s: %v", n.Name, err))
			r.Note("node %s cannot be read: %v", n.Name, err)
			continue
		}
		if s.intact && r.voters.Has(n.Name) {
			readable++
		}
		r.Note("node %s has log record %d of life %d (Raft index %d, term %d)",
			n.Name, s.meta.Seq, s.meta.Life, s.meta.Index, s.meta.Term)
		if best.name == "" || s.outranks(best) {
			best = s
		}
	}
	return best, readable, nil
}

// outranks reports whether node c has more of the Region's acknowledged writes than other.
func (c candidate) outranks(other candidate) bool {
	if c.forked != other.forked {
		return other.forked
	}
	return rebirth.Newer(c.meta, other.meta)
}

// fetch writes the state of a remote node to c.file.
func (r *recoverer) fetch(ctx context.Context, c *candidate, n layout.Node) error {
	// The node may only be slow, and have the latest writes, so the operator decides whether to give it up.
	_, statusErr := r.Client().NodeStatus(ctx, n.Name)
	if errors.Is(statusErr, context.DeadlineExceeded) {
		r.Note("node %s does not respond: waiting up to %.0f minutes for its state; "+
			"to recover without it, kill it on its machine", n.Name, backup.SnapshotTimeout.Minutes())
	}
	err := r.download(ctx, c, n)
	if err == nil || statusErr == nil || errors.As(err, new(copyError)) {
		return err
	}
	// A node with a damaged store cannot run. The operator can copy its directory to this host instead.
	if d := r.Dir.Node(n.Name); datadir.Exists(d.Raft()) || datadir.Exists(d.State()) {
		return r.extract(ctx, c, n)
	}
	return goneError{err}
}

// download writes the state of a running remote node to c.file.
func (r *recoverer) download(ctx context.Context, c *candidate, n layout.Node) error {
	ctx, cancel := context.WithTimeout(ctx, backup.SnapshotTimeout)
	defer cancel()
	node, err := adminapi.Connect(r.Program.Network, r.Dir, n.Name)
	if err != nil {
		return err
	}
	state, err := node.RecoveryBackup(ctx)
	if err != nil {
		return err
	}
	defer state.Close()
	out, err := os.OpenFile(c.file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return copyError{err}
	}
	c.intact = true
	c.meta, err = backup.InspectState(io.TeeReader(state, out))
	err = errors.Join(err, out.Close())
	if failed, ok := errors.AsType[*fs.PathError](err); ok && failed.Path == c.file {
		return copyError{err}
	}
	if err != nil {
		return err
	}
	if c.meta.Index == 0 { // as in survivor.Inspect
		return goneError{errNotJoined}
	}
	c.latestLife = c.meta.Life
	c.meta.Life = max(c.meta.Life, r.region.Life) // it may not have applied the record that starts its life
	c.ring, err = r.membership().NodeRing(n)
	return err
}

// extract writes the state of a stopped local node to c.file.
func (r *recoverer) extract(ctx context.Context, c *candidate, n layout.Node) error {
	v, err := survivor.Inspect(ctx, r.Dir, r.snapshot(), n, r.from.Keys...)
	r.ignoredLife = max(r.ignoredLife, v.IgnoredLife)
	switch {
	case err != nil:
		return err
	case !v.Survives:
		return goneError{cmp.Or(v.Damage, errNotJoined)}
	case v.Locked != nil:
		return v.Locked
	case v.Damage != nil:
		r.Note("node %s cannot start, so only its intact files are used: %v", n.Name, v.Damage)
	}
	c.ring = v.Ring
	c.intact = v.Damage == nil
	c.forked = errors.Is(v.Damage, watermark.ErrOtherRun)
	out, err := os.OpenFile(c.file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return copyError{err}
	}
	c.meta, err = rebirth.Extract(r.Dir.Node(n.Name), r.snapshot().ID, r.region.Name, c.file+".scratch", out)
	c.latestLife = c.meta.Life
	c.meta.Life = max(c.meta.Life, v.Position.Life)
	// The inspection has just read the files of an intact node, and has found no file of another one inaccessible.
	err = errors.Join(err, out.Close())
	if err != nil && (c.intact || fileerr.Inaccessible(err)) {
		return copyError{err}
	}
	return err
}
