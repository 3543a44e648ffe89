package clusterflags

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/gateway/recorder"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/cluster/operate/seed"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// checkPlan rejects the flags that do not fit the planned cluster. It runs before anything is stored,
// so that bad input changes nothing.
func (flags *Flags) checkPlan(planned *operate.Cluster) error {
	if err := flags.checkRegions(planned.File.Names()); err != nil {
		return fmt.Errorf("%w: %w", operate.ErrUsage, err)
	}
	// Once a new Region has started, it may hold keys, and so must stay even if seeding then fails.
	addsRegions := slices.ContainsFunc(planned.File.Regions, func(r layout.Region) bool { return !r.Bootstrapped })
	if flags.Seeds != nil && addsRegions && !planned.File.Ephemeral {
		if err := flags.Seeds.Check(); err != nil {
			return fmt.Errorf("seed: %w", err)
		}
	}
	if flags.Identity == nil {
		if err := checkUsableCredentials(planned); err != nil {
			return err
		}
	}
	if err := flags.rules.checkPlan(planned); err != nil {
		return err
	}
	if flags.profile != nil {
		if err := planned.CheckLag(flags.profile); err != nil {
			return err
		}
	}
	if flags.record != "" {
		return recorder.Check(planned.Client(), flags.record)
	}
	return nil
}

// Apply stores the settings that [operate.Prepare] does not know. Call it before the nodes start.
func (flags *Flags) Apply(ctx context.Context, c *operate.Cluster) error {
	if err := flags.rules.store(c); err != nil {
		return err
	}
	for host, route := range flags.routes {
		if err := route.Save(c.Dir.XKSRoutes(), host); err != nil {
			return err
		}
	}
	if err := setLag(ctx, c, flags.profile); err != nil {
		return err
	}
	if flags.record != "" {
		return recorder.Request(c.Client(), flags.record, recorder.DefaultMaxBytes)
	}
	return nil
}

// Warnings explains the flags that cannot have their effect on the prepared cluster, and names the
// alternatives. It includes the warnings about the identity file.
func (flags *Flags) Warnings(file *layout.Cluster) (warnings []string) {
	warnings = identityWarnings(flags.Identity)
	hasFollowers := slices.ContainsFunc(file.Regions, func(r layout.Region) bool { return len(r.Nodes) > 1 })
	if !hasFollowers && !slices.Contains([]string{"", "default", "strong"}, flags.Consistency) {
		warnings = append(warnings, "--consistency "+flags.Consistency+" has no effect, because a Region's only node "+
			"is never behind: use --eventual-consistency for stale reads, or `meridian up --nodes 3`")
	}
	keepsAllEvents := file.History == nil || (file.History.Millis == 0 && file.History.Bytes == 0)
	if flags.Archive != "" && keepsAllEvents {
		warnings = append(warnings, "--event-archive has no effect until --keep-events limits the event log")
	}
	return warnings
}

// Finish completes the start of a ready cluster. It waits until a requested recording has started,
// and creates the keys of the seed file.
func (flags *Flags) Finish(ctx context.Context, c *operate.Cluster) error {
	r, err := recorder.Await(ctx, c.Client())
	leftover := flags.record == ""
	switch {
	case err != nil && leftover && ctx.Err() == nil:
		c.Note("warning: the earlier recording does not continue: %v", err)
	case err != nil:
		return err
	case r.File != "":
		c.Note("recording into %s; stop with `meridian record stop`", r.File)
	}
	if flags.Seeds == nil {
		return nil
	}
	setSeedAccount(flags.Seeds, c.Client().Layout.DropInAccount)
	keys := *flags.Seeds
	var release func()
	if flags.wasRunning {
		names := namesOf(&keys)
		keys.OnExisting = names.release
		release, err = holdNames(ctx, c, names)
	} else {
		release, err = holdAll(ctx, c)
	}
	if err != nil {
		return err
	}
	defer release()
	return createSeeds(ctx, c, &keys)
}

// createSeeds creates the keys listed in a seed file.
func createSeeds(ctx context.Context, c *operate.Cluster, keys *seed.File) error {
	for _, n := range keys.Notes {
		c.Note("seed: %s", n)
	}
	s, err := keys.Seed(ctx, c.Client())
	if err != nil {
		return fmt.Errorf("seed: %w", err)
	}
	c.Note("seed: created %s, %d already existed", view.Count(s.Created, "key"), s.Skipped)
	return nil
}

// checkUsableCredentials rejects a cluster that is exposed to other machines but would accept no
// access key, because it has no identity file and development keys are disabled.
func checkUsableCredentials(c *operate.Cluster) error {
	keys, err := c.Client().DevelopmentKeys()
	if err != nil || keys.Enabled {
		return err
	}
	if _, err := os.Stat(c.Dir.IdentityFile()); err == nil {
		return nil
	}
	return fmt.Errorf("%w: the cluster would reject every client, because the access key %s is disabled: %s. "+
		"Alternatively, define access keys with --identity", operate.ErrUsage, view.DevAccessKey, keys.Reason)
}

// setLag applies the --lag profile if p is not nil, then warns if replication is delayed or paused.
func setLag(ctx context.Context, c *operate.Cluster, p *lagprofile.Profile) error {
	if p != nil {
		if err := c.UpdateReplicationSettings(ctx, func(s *replication.Settings) { s.Lag = *p }); err != nil {
			return err
		}
	}
	d, err := c.Client().ReplicationSettings()
	if err != nil {
		return err
	}
	if !d.Lag.Instant() {
		c.Note("lag profile %s: messages between Regions are delayed by up to %v",
			faultlog.LagName(d.Lag.Name), d.Lag.Longest())
	}
	if len(d.Paused) > 0 {
		c.Note("replication is paused for %s; resume it with `meridian sync resume`", strings.Join(d.Paused, ", "))
	}
	return nil
}

// setSeedRegion assigns region to the seed file keys that specify none, if the cluster has that
// Region.
func setSeedRegion(keys *seed.File, region string, regions []string) {
	for i := range keys.Keys {
		if k := &keys.Keys[i]; k.Region == "" && slices.Contains(regions, region) {
			k.Region = region
		}
	}
}

// setSeedAccount moves the keys of the default account to account, unless it is empty.
func setSeedAccount(keys *seed.File, account string) {
	for i := range keys.Keys {
		if k := &keys.Keys[i]; k.Account == seed.DefaultAccount && account != "" {
			k.Account = account
		}
	}
}
