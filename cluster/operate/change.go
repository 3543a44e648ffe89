package operate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/backup/settings"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/region/layout"
)

// applyOptions applies o to an existing cluster and adds new Regions. It checks everything before
// it writes anything, so a command that cannot start the cluster leaves the directory as it was.
func (c *Cluster) applyOptions(o Options) error {
	if o.Exclusive {
		if err := c.checkStopped(); err != nil {
			return err
		}
	}
	if err := c.checkReleases(context.Background()); err != nil {
		return err
	}
	c.warnIgnoredHosts(o.Hosts)
	if err := c.checkOptions(o); err != nil {
		return err
	}
	c.NoteUpgrade(context.Background())
	if !o.Exclusive {
		return c.storeOptions(o, c.anyRunning)
	}
	if err := c.claimExclusive(); err != nil {
		return err
	}
	if err := c.storeOptions(o, func() bool { return false }); err != nil {
		return errors.Join(err, process.Supervisor(c.Dir).Release())
	}
	return nil
}

// checkStopped returns an error if any process of the cluster runs.
func (c *Cluster) checkStopped() error {
	for _, r := range append([]process.Role{process.Supervisor(c.Dir)}, process.ChildRoles(c.Dir)...) {
		if p, ok := r.Find(); ok {
			return fmt.Errorf("the cluster in %s is already running as process %d; nothing was changed. "+
				"Stop it with `meridian down`, or choose another directory with --data", c.Dir, p.PID)
		}
	}
	return nil
}

// claimExclusive registers this process as the only one of a stopped cluster.
func (c *Cluster) claimExclusive() error {
	unlock, err := c.Dir.Lock()
	if err != nil {
		return err
	}
	defer unlock()
	if err := c.checkStopped(); err != nil {
		return err
	}
	return process.Supervisor(c.Dir).Share()
}

// checkOptions returns the error that applying o and then starting the cluster would cause. It applies o
// to a copy of cluster.json and changes no settings. A running cluster rejects any change that needs a
// restart. For a stopped one, the ports must be free and the nodes' files unused.
func (c *Cluster) checkOptions(o Options) error {
	file, running := c.snapshot(), c.anyRunning()
	if err := c.checkNodeCount(file, o); err != nil {
		return err
	}
	added := o.newRegions(file)
	next := *file
	// optionChanges leaves out the root key provider, because changing it also affects other files.
	rootKey := change{flags: "--root-key", apply: applyRootKey(o.RootKey)}
	if err := applyChanges(&next, append(c.optionChanges(o, running), rootKey), running); err != nil {
		return err
	}
	if err := c.checkRootKeyReaches(&next); err != nil {
		return err
	}
	if err := c.checkSettingsFiles(o, running); err != nil {
		return err
	}
	if err := c.checkNoRegionRemoved(file, o); err != nil {
		return err
	}
	if running && len(added) > 0 { // nodes discover Regions only at startup
		return fmt.Errorf("%w: cannot add Regions (%s) to a running cluster: stop it with `meridian down`, "+
			"then try again",
			ErrUsage, strings.Join(added, ", "))
	}
	if !running {
		if err := planRegions(&next, added, o.Hosts, regularRegions); err != nil { // adds the new Regions to next
			return err
		}
	}
	if err := c.checkSchedule(file.Backups, &next); err != nil {
		return err
	}
	// checkPlan runs the caller's own checks on the resulting layout.
	if err := o.checkPlan(c, next); err != nil || running {
		return err
	}
	if err := c.checkPlannedPorts(file, &next); err != nil {
		return err
	}
	return datadir.CheckUnlocked(c.Dir)
}

// checkNodeCount returns an error if o asks for a number of nodes that no Region in file has.
func (c *Cluster) checkNodeCount(file *layout.Cluster, o Options) error {
	hasRequestedSize := func(r layout.Region) bool { return len(r.Nodes) == o.Nodes }
	if o.Nodes != 0 && !slices.ContainsFunc(file.Regions, hasRequestedSize) {
		return fmt.Errorf("%w: the cluster in %s has %s per Region, not %d: resize it with `meridian add` or "+
			"`meridian remove`, or create a new cluster in another directory with --data",
			ErrUsage, c.Dir, view.Count(len(file.Regions[0].Nodes), "node"), o.Nodes)
	}
	return nil
}

// checkSettingsFiles returns an error if o would change one of the separate settings files of a running cluster.
func (c *Cluster) checkSettingsFiles(o Options, running bool) error {
	for _, f := range c.settingsFiles(o) {
		changed, err := f.changed()
		if err != nil {
			return err
		}
		if changed && running {
			return fmt.Errorf("%w: the cluster is running with different %s; "+
				"stop it with `meridian down` to change them",
				ErrUsage, f.what)
		}
	}
	return nil
}

// checkNoRegionRemoved returns an error if o lists Regions but leaves out one in file. A Region that was
// started on demand, by a client's request, need not be listed.
func (c *Cluster) checkNoRegionRemoved(file *layout.Cluster, o Options) error {
	for _, r := range file.Regions {
		if len(o.Regions) > 0 && !r.OnDemand && !slices.Contains(o.Regions, r.Name) {
			return fmt.Errorf("%w: the cluster in %s has the Region %s, which --regions leaves out; "+
				"Regions can be added, not removed", ErrUsage, c.Dir, r.Name)
		}
	}
	return nil
}

// checkPlannedPorts checks that a stopped cluster can listen once next has replaced its current layout.
// Unless next has new addresses, only the ports that a start requires are checked.
func (c *Cluster) checkPlannedPorts(current, next *layout.Cluster) error {
	planned := &Cluster{Dir: c.Dir, File: next, Program: c.Program, Note: c.Note}
	addsRegions := len(next.Regions) > len(current.Regions)
	moves := next.Port != current.Port || membership.PeersHost(next) != membership.PeersHost(current)
	if addsRegions || moves {
		return planned.lockAndCheckPorts(allPorts(next))
	}
	return planned.lockAndCheckPorts(planned.startPorts())
}

// storeOptions stores options that checkOptions has accepted, and undoes that if it fails. running
// reports whether another command has started the cluster since.
func (c *Cluster) storeOptions(o Options, running func() bool) error {
	if err := c.claimBackups(); err != nil { // under the former schedule, if nothing has recorded that
		return err
	}
	files, err := readFlagFiles(c.Dir)
	if err != nil {
		return err
	}
	u := &undo{before: c.snapshot(), files: files, running: running()}
	err = c.writeOptions(o, running)
	u.after = c.snapshot()
	if err != nil {
		if now, readErr := readFlagFiles(c.Dir); readErr == nil && u.hasEffect(now) {
			err = errors.Join(err, c.revert(context.Background(), u, now))
		}
		return err
	}
	c.undo = u
	return nil
}

// writeOptions stores o in an existing cluster's data directory and creates the Regions that o adds. It
// stops at the first error, and the caller undoes what was written. running reports whether the cluster
// runs; it is a function because another command can start the cluster at any time.
func (c *Cluster) writeOptions(o Options, running func() bool) error {
	before := c.snapshot()
	// Change the root key provider first, because only this step detects a wrong passphrase or PIN.
	if err := c.changeRootKey(o.RootKey, running); err != nil {
		return err
	}
	changes := c.optionChanges(o, running()) // to cluster.json
	if err := c.storeChanges(running, changes...); err != nil {
		return err
	}
	// The backup schedule may have changed, so record that this data directory owns the backups that it writes.
	if err := c.claimBackups(); err != nil {
		return err
	}
	if port := c.snapshot().Port; port != before.Port {
		c.Note("moving the cluster from port %d to %d, and shifting its other ports to match", before.Port, port)
	}
	for _, f := range c.settingsFiles(o) { // the settings that are stored outside cluster.json, such as quotas
		changed, err := f.changed()
		if err != nil {
			return err
		}
		if !changed {
			continue
		}
		if err := writeText(f.path, f.text); err != nil {
			return err
		}
	}
	if err := c.changeIdentity(o.Identity); err != nil { // the file of accounts and credentials
		return err
	}
	if err := c.ensureAuthority(running); err != nil { // a cluster from an earlier release may have no CA
		return err
	}
	if added := o.newRegions(before); len(added) > 0 {
		return c.writeRegions(added, o.Hosts, regularRegions)
	}
	return nil
}

// newRegions returns those of o.Regions that the cluster does not have.
func (o *Options) newRegions(file *layout.Cluster) []string {
	return slices.DeleteFunc(slices.Clone(o.Regions), func(name string) bool {
		_, ok := file.Region(name)
		return ok
	})
}

// change is the effect of some flags on cluster.json.
type change struct {
	// flags names the flags, if nodes read these settings only at startup. It is empty for a change
	// that a running cluster follows.
	flags string
	// apply gets a shallow copy, so it must replace slices and pointers rather than write through them.
	apply func(*layout.Cluster) error
}

// optionChanges returns the changes that o makes to cluster.json alone.
func (c *Cluster) optionChanges(o Options, running bool) []change {
	return []change{
		{"--consistency", func(cluster *layout.Cluster) error {
			cluster.Consistency = cmp.Or(o.Consistency, cluster.Consistency)
			return nil
		}},
		{"--log-format or --log-level", o.Logging.apply},
		{"--election-timeout", applyElectionTimeout(o.ElectionTimeout)},
		{"--allow-stale-reads or --eventual-consistency", func(cluster *layout.Cluster) error {
			if !running {
				settings.Restart(cluster)
			}
			if o.StaleReads != (layout.StaleReads{}) {
				cluster.StaleReads = o.StaleReads
			}
			return nil
		}},
		{"--port", func(cluster *layout.Cluster) error { return c.movePorts(cluster, o.Port) }},
		{"--listen, --listen-peers, --tls-certificate or --public-credentials", o.Access.apply},
		{"--keep-events or --event-archive", o.Retention.apply},
		{"--authorization, --explain or --grant-delay", o.Decisions.apply},
		{"", o.Schedule.apply},
	}
}

// applyChanges applies changes to c. If the cluster is running, it rejects those that need a restart.
func applyChanges(c *layout.Cluster, changes []change, running bool) error {
	for _, ch := range changes {
		before := *c
		if err := ch.apply(c); err != nil {
			return err
		}
		if running && ch.flags != "" && !reflect.DeepEqual(&before, c) {
			return fmt.Errorf("%w: the cluster is running; stop it with `meridian down` to change %s",
				ErrUsage, ch.flags)
		}
	}
	return nil
}

// storeChanges applies changes to cluster.json. It does not write the file if they have no effect.
func (c *Cluster) storeChanges(running func() bool, changes ...change) error {
	next := *c.snapshot()
	if err := applyChanges(&next, changes, false); err != nil || reflect.DeepEqual(&next, c.snapshot()) {
		return err
	}
	return c.update(func(cluster *layout.Cluster) error { return applyChanges(cluster, changes, running()) })
}

// settingsFile is a file in the data directory that nodes read at startup.
type settingsFile struct {
	what string // for messages
	path string
	text []byte // the new contents; nil keeps the file, and empty removes it
}

func (c *Cluster) settingsFiles(o Options) []settingsFile {
	return []settingsFile{
		{"attestation roots", c.Dir.AttestationRoots(), o.AttestationRoots},
		{"request quotas", c.Dir.ThrottleFile(), o.Throttle},
	}
}

func (f settingsFile) changed() (bool, error) {
	have, err := os.ReadFile(f.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	return f.text != nil && !bytes.Equal(have, f.text), nil
}
