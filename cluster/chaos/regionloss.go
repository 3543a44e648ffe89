package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster"
	clusterclient "github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region/control"
)

// The modes of a loseRegion fault, which say what the operator does about the loss.
const (
	modePromote  = "promote"  // force-promote, after which the Region returns with its disks
	modeFence    = "fence"    // likewise, but fence the Region first
	modeSurvivor = "survivor" // recover-region from the only disk that is left
	modeBackup   = "backup"   // recover-region from a backup that lacks the last writes
	modeEmpty    = "empty"    // recover-region without any keys
)

// lossModes returns the modes of a loseRegion fault. The first is the default.
func lossModes() []string {
	return []string{modePromote, modeFence, modeSurvivor, modeBackup, modeEmpty}
}

func lossModeArgument() argument {
	return wordArgument("mode", func(f *Fault) *string { return &f.Mode }, func(f Fault) error {
		if f.Mode == "" || slices.Contains(lossModes(), f.Mode) {
			return nil
		}
		return fmt.Errorf("unknown mode %.40q: use one of %s", f.Mode, strings.Join(lossModes(), ", "))
	})
}

func generateRegionLoss(l *lane) Fault {
	f := lasting(loseRegion, 1000, 6000, oneRegion)(l)
	f.Mode = lossModes()[l.r.IntN(len(lossModes()))]
	return f
}

// loseRegion kills all nodes of a Region, and follows one of the procedures of docs/region-loss.md.
func (inj *injector) loseRegion(f Fault, regions []string) error {
	lost := regions[0]
	nodes, err := inj.c.Client().Resolve(inj.cleanupCtx, lost)
	if err != nil {
		return err
	}
	kill := inj.nodes((*cluster.Cluster).Kill, nodes)
	source := cluster.RecoverOptions{Force: true, Empty: f.Mode == modeEmpty}
	switch f.Mode {
	case modeBackup:
		source.Backup, source.Keys, err = inj.backUp(lost, f)
		if err != nil {
			return err
		}
	case modeSurvivor, modeEmpty:
	default:
		takeOver := func(ctx context.Context) error {
			if err := kill(ctx); err != nil {
				return err
			}
			return inj.takeOver(ctx, lost, f.Mode == modeFence)
		}
		return inj.during(f.For, takeOver, inj.start(nodes))
	}
	return inj.during(f.For, kill, func(ctx context.Context) error {
		if f.Mode == modeSurvivor {
			if _, err := inj.breakHardware(ctx, f, nodes); err != nil { // destroys all disks but one
				return err
			}
		}
		_, err := inj.c.RecoverRegion(ctx, lost, source)
		return err
	})
}

// backUp saves a backup of the Region, lets it run for half of the fault's duration, and then saves its key ring.
func (inj *injector) backUp(region string, f Fault) (backup string, keyRings []string, err error) {
	dir := filepath.Join(string(inj.c.Dir), "backups", inj.owner)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", nil, err
	}
	backup = filepath.Join(dir, region)
	err = inj.bounded(func(ctx context.Context) error {
		_, err := inj.c.Backup(ctx, region, backup)
		return err
	})
	if err != nil {
		return "", nil, err
	}
	sleep(inj.ctx, f.For/2)
	rings := filepath.Join(dir, "keyrings")
	return backup, []string{rings}, inj.c.BackupRing(region, rings)
}

// takeOver promotes a replica of each multi-Region key whose primary is in the lost Region. It skips the keys that
// reject the promotion.
func (inj *injector) takeOver(ctx context.Context, lost string, fence bool) error {
	if fence {
		if _, err := inj.c.FenceLost(ctx, lost, true); err != nil {
			return err
		}
	}
	held, silent := inj.c.Client().EveryKey(ctx, 0)
	keys := view.KeysOf(inj.c.File.Names(), silent, held.States)
	for _, key := range keys.Rows {
		successor := slices.IndexFunc(key.Members, func(m *view.KeyCell) bool { return m != nil && !m.Promised })
		if key.Primary != lost || !arn.IsMultiRegion(key.Key) || successor < 0 {
			continue
		}
		name := clusterclient.KeyName{ID: key.Key, Account: key.Account}
		_, err := inj.c.ForcePromote(ctx, name, keys.Regions[successor], true)
		if err != nil && !errors.As(err, new(*control.Fault)) {
			return fmt.Errorf("%w: key %s: %w", cluster.ErrUnknown, key.Key, err)
		}
	}
	return nil
}
