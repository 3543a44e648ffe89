package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// upgradeWarning describes the irreversible upgrade of the feature level (format version) that this
// binary will perform, and how to keep a rollback path. It is empty if no upgrade is pending.
func (c *Cluster) upgradeWarning(ctx context.Context) string {
	old, least := c.outdatedRegions(ctx)
	if len(old) == 0 {
		return ""
	}
	back := "keep one node of each Region on the earlier release until you are sure"
	if !c.anyRunning() {
		back = fmt.Sprintf("copy %s while the cluster is stopped", c.Dir)
	}
	text := fmt.Sprintf("the data of %s was written by an earlier release. Once all nodes run this release, "+
		"the feature level rises from %d to %d, and the earlier release can no longer open the data. "+
		"To be able to roll back, %s", strings.Join(old, " and "), least, keyengine.FeatureLevel, back)
	if c.snapshot().Backups != nil && process.Supervisor(c.Dir).Alive() {
		text += ".\nwarning: a supervisor of the earlier release cannot verify backups of the new level. " +
			"`meridian restart --rolling` replaces a detached one if every node runs. Otherwise, run " +
			"`meridian backup` with this release until you finish the upgrade with `meridian down` and `meridian up`"
	}
	return text
}

// upgradeSupervisor replaces the supervisor with one of this release if the feature level is about to
// rise, because its scheduled backups would then fail. The nodes and the gateway keep running.
//
// It leaves a foreground supervisor alone, whose exit would end the user's service or container. It also
// does nothing while a node is stopped, because the new supervisor would start and so upgrade it.
func (c *Cluster) upgradeSupervisor(ctx context.Context) error {
	role := process.Supervisor(c.Dir)
	old, running := role.Find()
	if !running || c.snapshot().Backups == nil {
		return nil
	}
	info, _ := process.Inspect(old.PID)
	detached := !old.WholeCluster && slices.Index(info.Args, "supervise") == 1
	stopped := func(name string) bool { return !c.node(name).Alive() }
	if !detached || slices.ContainsFunc(c.snapshot().LocalNodes(), stopped) {
		return nil
	}
	if regions, _ := c.outdatedRegions(ctx); len(regions) == 0 {
		return nil
	}
	if !role.Kill(old) { // SIGTERM would make it stop the cluster
		return fmt.Errorf("the supervisor, process %d, does not exit", old.PID)
	}
	if _, err := c.startSupervisor(); err != nil {
		return fmt.Errorf("replace the supervisor: %w; start one with `meridian up --detach`", err)
	}
	c.Note("replaced the supervisor with one of this release, so scheduled backups continue")
	return nil
}

// outdatedRegions returns the Regions below this binary's feature level, and their lowest level.
func (c *Cluster) outdatedRegions(ctx context.Context) (names []string, least uint32) {
	least = keyengine.FeatureLevel
	if c.snapshot().Level >= keyengine.FeatureLevel {
		return nil, least
	}
	for _, r := range c.snapshot().Regions {
		if level := c.levelOf(ctx, &r); level > 0 && level < keyengine.FeatureLevel {
			names = append(names, r.Name)
			// A killed node may not have flushed its level to its state.
			least = min(least, max(level, c.snapshot().Level))
		}
	}
	return names, least
}

// NoteUpgrade warns the operator if starting the cluster will irreversibly raise its feature level,
// the version of its stored and wire formats.
func (c *Cluster) NoteUpgrade(ctx context.Context) {
	if text := c.upgradeWarning(ctx); text != "" {
		c.Note("%s", text)
	}
}

// levelOf returns a Region's feature level (format version) from its running nodes, or else from a
// stopped node's state on disk. It returns 0 if the level is unknown.
func (c *Cluster) levelOf(ctx context.Context, r *layout.Region) (level uint32) {
	for _, s := range c.Client().Statuses(ctx, r) {
		level = max(level, s.FeatureLevel)
	}
	for _, name := range r.LocalNodes() {
		if level > 0 {
			break
		}
		_ = statedb.Read(c.Dir.Node(name).State(), func(state rows.Reader) { // skip nodes without readable state
			level = keyengine.NewView(state, keyengine.Place{Region: r.Name}).Level()
		})
	}
	return level
}

// markLevel records in cluster.json that all Regions have reached this binary's feature level
// (format version), so that later starts skip the upgrade check.
func (c *Cluster) markLevel(ctx context.Context) error {
	behind := func(r layout.Region) bool { return c.levelOf(ctx, &r) < keyengine.FeatureLevel }
	if c.snapshot().Level >= keyengine.FeatureLevel || slices.ContainsFunc(c.snapshot().Regions, behind) {
		return nil
	}
	return c.update(func(cluster *layout.Cluster) error {
		cluster.Level = keyengine.FeatureLevel
		return nil
	})
}
