package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
)

// upgradeWarning describes the irreversible upgrade of the feature level (format version) that this
// binary will perform, and how to keep a rollback path. It is empty if no upgrade is pending.
func (c *Cluster) upgradeWarning(ctx context.Context) string {
	if c.snapshot().Level >= keyengine.FeatureLevel {
		return ""
	}
	var old []string
	least := uint32(keyengine.FeatureLevel)
	for _, r := range c.snapshot().Regions {
		if level := c.levelOf(ctx, &r); level > 0 && level < keyengine.FeatureLevel {
			old, least = append(old, r.Name), min(least, level)
		}
	}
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
		text += ".\nwarning: a supervisor of the earlier release cannot verify backups of the new level, so " +
			"scheduled backups then fail until you finish the upgrade with `meridian down` and `meridian up`. " +
			"Until then, run `meridian backup` with this release"
	}
	return text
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
		_ = keystore.Read(c.Dir.Node(name).State(), func(state rows.Reader) { // skip nodes without readable state
			level = keyengine.NewView(state, keyengine.Place{Region: r.Name}).Level()
		})
	}
	return level
}

// markLevel records in cluster.json that all Regions have reached this binary's feature level
// (format version), so that later starts skip the upgrade check.
func (c *Cluster) markLevel(ctx context.Context) error {
	if c.snapshot().Level >= keyengine.FeatureLevel || slices.ContainsFunc(c.snapshot().Regions, func(r layout.Region) bool { return c.levelOf(ctx, &r) < keyengine.FeatureLevel }) {
		return nil
	}
	return c.update(func(f *layout.Cluster) error {
		f.Level = keyengine.FeatureLevel
		return nil
	})
}
