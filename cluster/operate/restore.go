package operate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/backup/settings"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/faults/faultlog"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/cluster/operate/membership"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/storage/archive"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// RestoreOptions configures Restore.
type RestoreOptions struct {
	Backups []string          // one file per Region, in order, or a directory for its newest usable backups
	Keys    []string          // key ring sources: node, per-Region or cluster directories, or PackRing files
	Until   []string          // restore point: an RFC 3339 time or REGION=SEQ; empty for the latest
	Nodes   int               // nodes per Region; 0 keeps the original count
	Port    int               // gateway port; 0 keeps the original
	RootKey string            // as in Options
	Hosts   map[string]string // as in Options; these nodes are created when their machines join
	Access
	Archive string // optional event archive, for restore points before the retained log
	// Partial restores what it can: it leaves out Regions whose backups are all unusable, and key
	// material that the key ring cannot decrypt.
	Partial bool

	beforeStep func(name string) error // as in Cluster
}

// Restored describes the outcome of Restore for one Region.
type Restored struct {
	Region  string `json:"region"`
	From    uint64 `json:"from"` // sequence number of the backup's last log record
	Seq     uint64 `json:"seq"`  // sequence number of the last log record kept
	Time    string `json:"time,omitempty"`
	Life    uint64 `json:"life"`
	Digest  string `json:"digest"`
	Dropped uint64 `json:"dropped"` // number of log records after the restore point
	// Lost lists the IDs of key material that the backup lacks, or that cannot be decrypted.
	Lost []string `json:"lost,omitempty"`
	Receipt
}

// Restore creates a stopped cluster in dir from backups, completely or not at all. The cluster gets
// a new ID, and each Region starts a new life. The backups and key ring sources
// are not modified.
func Restore(
	ctx context.Context, dir string, o RestoreOptions, p process.Program, note func(string, ...any),
) (*Cluster, []Restored, error) {
	d, err := client.CanonicalDir(dir)
	if err != nil {
		return nil, nil, err
	}
	r := &restorer{dir: d, options: o, program: p, note: note, rings: backup.NewRings(ctx, o.Keys)}
	r.rings.Partial = o.Partial
	// Create fills a staging directory, and moves it into place only on success. beforeStep is a test hook.
	err = datadir.Create(d, func(staged layout.Dir) error {
		r.staged = staged
		return r.run(ctx)
	}, o.beforeStep)
	// The storage engine does not wrap the errno.
	diskFull := err != nil && strings.Contains(err.Error(), syscall.ENOSPC.Error())
	switch {
	case errors.Is(err, datadir.ErrExists):
		return nil, nil, fmt.Errorf("%w: %s already holds a cluster: restore to another directory with --data",
			ErrUsage, d)
	case diskFull:
		return nil, r.results, fmt.Errorf("%w: the partial restore was removed; free up space for %s, "+
			"or choose another directory with --data", err, d)
	case err != nil:
		return nil, r.results, asUsage(err)
	}
	// Record the restore, as a completed action, in the new cluster's fault history.
	end := faultlog.Open(d, note).During(faultlog.Action(faultlog.Restore, "", "the cluster is restored from backups"))
	end(nil)
	for _, result := range r.results {
		result.log(result.Region, note)
	}
	c := &Cluster{Dir: d, File: r.file, Program: p, Note: note}
	return c, r.results, c.claimBackups() // records that this data directory owns the backups that it will write
}

// TryRestore runs a trial restore of the backups that [Restore] would choose, and reports their receipts. It uses only
// the options Backups, Keys and Partial.
func TryRestore(ctx context.Context, o RestoreOptions, note func(string, ...any)) error {
	r := &restorer{options: o, note: note, rings: backup.NewRings(ctx, o.Keys)}
	r.rings.Partial = o.Partial
	backups, err := r.selectBackups()
	if err != nil {
		return asUsage(err)
	}
	var failed error
	for _, b := range backups {
		restored, err := r.rings.Try(b)
		if err == nil {
			receipt := newReceipt("", b, restored, restored.Survey.ClockOffset)
			receipt.log(b.Region, note)
		}
		failed = cmp.Or(failed, err)
	}
	return failed
}

// restorer holds the state of one Restore call.
type restorer struct {
	dir      layout.Dir
	options  RestoreOptions
	program  process.Program
	note     func(string, ...any)
	rings    *backup.Rings
	file     *layout.Cluster
	original *layout.Cluster // layout of the backed-up cluster; nil if unknown
	staged   layout.Dir      // staged data directory; its parent holds scratch files
	results  []Restored
	states   []backup.Restored // parallel to results
}

// run builds the restored cluster in r.staged: a Region for each backup, a new certificate authority
// and, last, cluster.json. It fails if the restore point precedes the whole log of every Region. The
// calls of c.crashPoint let tests simulate a crash.
func (r *restorer) run(ctx context.Context) error {
	backups, err := r.plan()
	if err != nil {
		return err
	}
	points, err := parsePoints(r.options.Until, r.file.Names())
	if err != nil {
		return err
	}
	c := &Cluster{Dir: r.staged, File: r.file, Program: r.program, Note: r.note, beforeStep: r.options.beforeStep}
	suggest := func(port int) string { return fmt.Sprintf("add --port %d", port) }
	if err := c.checkPortsWith(allPorts(r.file), suggest); err != nil {
		return err
	}
	allLogsDropped := true
	for i, b := range backups {
		if err := c.crashPoint("restore Region"); err != nil {
			return err
		}
		if err := r.restoreRegion(ctx, &r.file.Regions[i], b, points[b.Region]); err != nil {
			return err
		}
		allLogsDropped = allLogsDropped && droppedWholeLog(r.states[i].Rewritten)
	}
	if allLogsDropped {
		return fmt.Errorf("%w: no Region has a log record at or before that time", ErrUsage)
	}
	r.beginLives()
	if err := r.adoptClock(); err != nil {
		return err
	}
	if err := c.crashPoint("create authority"); err != nil {
		return err
	}
	if err := createAuthority(r.staged, r.file); err != nil {
		return err
	}
	if err := c.crashPoint("write cluster file"); err != nil {
		return err
	}
	if err := layout.WriteCluster(r.staged, r.file); err != nil {
		return err
	}

	var surveys []backup.Survey
	for _, state := range r.states {
		surveys = append(surveys, state.Survey)
	}
	for i, b := range backups {
		r.results[i].Receipt = newReceipt("", b, r.states[i], time.Duration(r.file.ClockOffsetSeconds)*time.Second)
		r.results[i].addReturningFrom(surveys[i], surveys)
		if err := (backup.Catalog{Dir: r.staged}).AddOrigin(b, r.states[i].Keyring); err != nil {
			return err
		}
	}
	return nil
}

// droppedWholeLog reports whether a restore point precedes the first log record.
func droppedWholeLog(done statedb.Rewritten) bool { return done.From.Seq > 0 && done.Meta.Seq == 0 }

// adoptClock adopts the clock offset of the Region that is furthest ahead, which the others catch up with when they
// start.
func (r *restorer) adoptClock() error {
	var offset time.Duration
	for _, state := range r.states {
		offset = max(offset, state.Survey.ClockOffset)
	}
	if r.original != nil && r.original.Fixed.Clock != nil {
		// Region time never goes back, so it would stand still until it reaches a fixed clock in the future.
		fixed := r.original.Fixed.Clock.Add(offset)
		offset = max(offset, time.Until(fixed).Truncate(time.Second))
		if offset.Milliseconds() > keyengine.MaxClockOffset {
			return fmt.Errorf("%w: the backup has the fixed clock %s, which is too far ahead for a running clock",
				ErrUsage, fixed.Format(time.DateOnly))
		}
	}
	r.file.ClockOffsetSeconds = int64(offset / time.Second)
	return nil
}

// plan selects one backup per Region and sets r.file to the new cluster's layout. It returns the backups
// in the order of r.file.Regions.
//
// If the backed-up cluster's cluster.json was saved with the key rings, it becomes r.original. The new
// cluster then inherits its Region order and settings, and its settings files are written to r.staged.
func (r *restorer) plan() ([]backup.Info, error) {
	backups, err := r.selectBackups()
	if err != nil {
		return nil, err
	}
	for _, b := range backups { // find the key rings first, because the settings are saved with them
		if err := r.rings.Find(b); err != nil {
			return nil, err
		}
	}
	var settingsFiles layout.Files
	r.original, settingsFiles = r.rings.Settings(backups...)
	if err := r.checkOnePerRegion(backups); err != nil {
		return nil, err
	}
	o := Options{
		Nodes:    r.options.Nodes,
		Port:     r.options.Port,
		RootKey:  r.options.RootKey,
		Hosts:    r.options.Hosts,
		Access:   r.options.Access,
		template: r.original,
	}
	if r.original != nil {
		originalIndex := func(info backup.Info) int { return slices.Index(r.original.Names(), info.Region) }
		slices.SortStableFunc(backups, func(a, b backup.Info) int { return originalIndex(a) - originalIndex(b) })
		r.warnOfMissingRegions(backups)
		r.warnOfReadReplicas(backups)
		r.suggestHosts(r.original) // logs the flags that would put remote nodes back on their machines
		r.inheritAccess(&o)        // the root key provider and gateway settings, unless o sets them
	} else {
		r.note("warning: no cluster.json was saved with the key rings, " +
			"so the cluster has default settings and no backup schedule: give `meridian up` its flags again, " +
			"such as --backup-to")
	}
	for _, b := range backups {
		o.Regions = append(o.Regions, b.Region)
	}
	r.file, err = plan(o)
	if err != nil {
		return nil, err
	}
	// List the clusters that this one descends from, so that their backups count as its backups too.
	r.file.RestoredFrom = []string{backups[0].ClusterID}
	if r.original != nil {
		r.file.RestoredFrom = append([]string{r.original.ID}, r.original.RestoredFrom...)
		rememberOmitted(r.file, r.original)
		r.inheritSettings()
		if err := r.installFiles(settingsFiles); err != nil {
			return nil, err
		}
	}
	for i := range r.file.Regions {
		// A node on another machine is only reserved here, and is created when that machine joins.
		awaitRemoteNodes(r.file, &r.file.Regions[i])
	}
	return backups, nil
}

// checkOnePerRegion rejects two backups of one Region, and backups of unrelated clusters.
func (r *restorer) checkOnePerRegion(backups []backup.Info) error {
	files := map[string]string{} // by Region
	for _, b := range backups {
		if b.ClusterID != backups[0].ClusterID && r.original == nil {
			return fmt.Errorf("%w: %s and %s are backups of different clusters", ErrUsage, backups[0].File, b.File)
		}
		if other, ok := files[b.Region]; ok {
			return fmt.Errorf("%w: %s and %s are both backups of %s: name one of them",
				ErrUsage, other, b.File, b.Region)
		}
		files[b.Region] = b.File
	}
	return nil
}

// selectBackups resolves the named files and directories to backups.
func (r *restorer) selectBackups() (backups []backup.Info, err error) {
	if len(r.options.Backups) == 0 {
		return nil, fmt.Errorf("%w: name at least one backup", ErrUsage)
	}
	for _, name := range r.options.Backups {
		chosen, err := r.selectFrom(name)
		if err != nil {
			return nil, err
		}
		backups = append(backups, chosen...)
	}
	return backups, nil
}

// selectFrom returns the backup in the named file, or one backup per Region from the named directory.
//
// It fails if the directory has backups of several histories. Unless the Partial option is set, it also fails if a
// Region of the cluster has only unusable backups there.
func (r *restorer) selectFrom(name string) ([]backup.Info, error) {
	chosen, skipped, err := r.rings.Select(name, backup.Selection{Logf: r.note})
	if err != nil {
		return nil, err
	}
	original, _ := r.rings.Settings(chosen[0])                 // nil if no cluster.json was saved with the key rings
	for _, region := range slices.Sorted(maps.Keys(skipped)) { // the Regions with only unusable backups
		mayBeInCluster := original == nil || slices.Contains(original.Names(), region)
		if mayBeInCluster && !r.options.Partial {
			return nil, fmt.Errorf("%s has no usable backup of %s; "+
				"add --partial to restore the other Regions without it: %w",
				name, region, skipped[region])
		}
	}
	return chosen, nil
}

// warnOfMissingRegions names the original cluster's Regions that have no backup.
func (r *restorer) warnOfMissingRegions(backups []backup.Info) {
	missing := slices.DeleteFunc(r.original.Names(), func(region string) bool {
		return slices.ContainsFunc(backups, func(info backup.Info) bool { return info.Region == region })
	})
	if len(missing) > 0 {
		r.note("warning: there is no backup of %s, so the restored cluster has only the other Regions. "+
			"Its multi-Region keys may reject changes until you run `meridian fence REGION --lost` for each",
			strings.Join(missing, ", "))
	}
}

// warnOfReadReplicas counts the read replicas of the restored Regions, which get only their voters back. It gives no
// names, because the voters are numbered anew.
func (r *restorer) warnOfReadReplicas(backups []backup.Info) {
	for _, b := range backups {
		region, _ := r.original.Region(b.Region) // the original has every restored Region
		if replicas := len(region.Nodes) - len(region.Voters()); replicas > 0 {
			r.note("warning: read replicas are not restored, and %s had %d. "+
				"Once the cluster runs, add each with `meridian add %[1]s --read-replica`", b.Region, replicas)
		}
	}
}

// inheritAccess fills in the former cluster's root key provider and gateway settings, unless
// they were given or cannot work on this machine.
func (r *restorer) inheritAccess(o *Options) {
	original := r.original
	o.RootKey = cmp.Or(o.RootKey, original.RootKey)
	if original.PublicCredentials && original.Identity != "" {
		// The identity file may have disabled the development keys, and a backup does not have it.
		r.note("warning: --public-credentials is not restored: give it to `meridian up` again, with --identity")
	} else {
		o.PublicCredentials = cmp.Or(o.PublicCredentials, &original.PublicCredentials)
	}
	if o.Listen == nil && original.Listen != "" {
		err := r.tryListen(net.JoinHostPort(original.Listen, "0"))
		if err == nil {
			o.Listen = &original.Listen
		} else {
			r.note("warning: %s is not an address of this machine: give `meridian up` another with --listen",
				original.Listen)
		}
	}
	if c := original.Certificate; o.Certificate == nil && c != nil {
		if datadir.Exists(c.File) && datadir.Exists(c.Key) {
			o.Certificate = c
		} else {
			r.note("warning: the certificate %s or its key is missing: give `meridian up` one with --tls-certificate",
				c.File)
		}
	}
}

// inheritSettings copies the backed-up cluster's settings, other than those that inheritAccess
// handles, to the new cluster.
func (r *restorer) inheritSettings() {
	f, original := r.file, r.original
	settings.Restore(f, original)
	if h := original.History; h != nil {
		f.History = &layout.History{Millis: h.Millis, Bytes: h.Bytes, Archive: h.Archive}
		if h.Archive == "" && len(r.options.Hosts) > 0 {
			f.History = nil
			r.note("warning: nodes on other machines need a shared archive: " +
				"give `meridian up` --keep-events and --event-archive again")
		}
	}
	switch s := original.Backups; {
	case s == nil:
	case f.Port != original.Port && errors.Is(r.tryListen(original.Addr(original.Port)), syscall.EADDRINUSE):
		// This is probably a rehearsal. With its backups in the shared location, a later restore from there
		// would have to name the files.
		r.note("warning: the original cluster seems to run on port %d, so this one makes no backups to %s: "+
			"give `meridian up` another place with --backup-to and --backup-keyring", original.Port, s.To)
	default:
		f.Backups = s
		r.note("scheduled backups continue to %s; `meridian up --backup-to %s` turns them off", s.To, NoBackups)
	}
}

// installFiles installs the settings files that were saved beside the key ring.
func (r *restorer) installFiles(saved layout.Files) error {
	if shares := saved[backup.SharesFile]; shares != nil {
		delete(saved, backup.SharesFile)
		r.file.Identity = r.dir.IdentityFile()
		saved[filepath.Base(r.file.Identity)] = shares
		r.note("the key shares were restored; `meridian up --identity` replaces them with those in its file")
	}
	return r.staged.Install(saved)
}

func (r *restorer) tryListen(addr string) error {
	return (&Cluster{Program: r.program}).tryListen(port{addr: addr})
}

// suggestHosts logs the flags that would put formerly remote nodes back on their machines, unless
// --host was given.
func (r *restorer) suggestHosts(original *layout.Cluster) {
	var flags []string
	for _, region := range original.Regions {
		for _, n := range region.Nodes {
			if n.Remote {
				flags = append(flags, "--host "+n.Name+"="+n.Host())
			}
		}
	}
	if len(r.options.Hosts) == 0 && len(flags) > 0 {
		r.note("all nodes will run on this machine. To keep the original layout, restore with: --listen-peers %s %s",
			membership.PeersHost(original), strings.Join(flags, " "))
	}
}

// awaitRemoteNodes replaces a Region's remote nodes with reservations that their machines fill by
// joining. If no local node remains, it adds a temporary stand-in node to hold the state.
func awaitRemoteNodes(c *layout.Cluster, r *layout.Region) {
	for _, n := range r.Nodes {
		if n.Remote {
			r.Awaited = append(r.Awaited, layout.Awaited{Name: n.Name, Host: n.Host()})
		}
	}
	r.Nodes = slices.DeleteFunc(r.Nodes, func(n layout.Node) bool { return n.Remote })
	if len(r.Nodes) == 0 {
		membership.AddStandIn(c, r)
	}
}

// parsePoints parses --until values into a restore point for each Region.
func parsePoints(until, regions []string) (map[string]statedb.RewriteOptions, error) {
	points := map[string]statedb.RewriteOptions{}
	for _, text := range until {
		if at, err := time.Parse(time.RFC3339, text); err == nil && at.UnixMilli() > 0 {
			for _, name := range regions {
				o := points[name]
				o.At = at.UnixMilli()
				points[name] = o
			}
			continue
		}
		name, number, _ := strings.Cut(text, "=")
		seq, err := strconv.ParseUint(number, 10, 64)
		if err != nil || seq == 0 || !slices.Contains(regions, name) {
			return nil, fmt.Errorf("%w: %.80q is neither a time such as 2026-01-31T12:00:00Z nor REGION=N, "+
				"where REGION is being restored and N is the last log record to keep, such as %s=42",
				ErrUsage, text, regions[0])
		}
		o := points[name]
		o.Seq = seq
		points[name] = o
	}
	return points, nil
}

// restoreRegion replays backup info up to the restore point in o, and creates the Region's node directories
// from the resulting snapshot. It gives region the public keys of the restored key ring, and new node IDs.
// It appends the outcome to r.results.
func (r *restorer) restoreRegion(
	ctx context.Context, region *layout.Region, info backup.Info, o statedb.RewriteOptions,
) error {
	r.note("%s: restoring %s, a backup of cluster %s", region.Name, info.File, info.ClusterID)
	o.ClusterID = r.file.ID
	o.Domain = rebirth.Domain(region.Name)
	if r.options.Archive != "" {
		archived, err := archive.Open(ctx, r.options.Archive, region.Name)
		if err != nil {
			return err
		}
		o.Archive = archived.Reader(ctx) // an earlier restore point may need archived log records
	}
	snapshotFile := filepath.Join(filepath.Dir(string(r.staged)), region.Name)
	restored, err := r.rings.Restore(info, snapshotFile, o)
	if err != nil {
		return err
	}
	public := restored.Ring.Public()
	region.SigningKey, region.NKey = public.Signing, public.NKey // NKey authenticates the Region to NATS
	region.Bootstrapped = true
	// Keep the Region's earlier public keys from the backed-up cluster.json (r.original), because peers may hold
	// key records that were signed with them.
	if r.original != nil {
		original, _ := r.original.Region(region.Name)
		isCurrent := func(key []byte) bool { return bytes.Equal(key, public.Signing) }
		region.FormerKeys = slices.DeleteFunc(original.SigningKeys(), isCurrent)
	}
	for i := range region.Nodes {
		region.Nodes[i].ID = uuid.NewString()
	}
	if err := writeSeededNodes(r.staged, r.file, *region, restored.Ring, snapshotFile, restored.Meta); err != nil {
		return err
	}
	r.results = append(r.results, summarizeRestore(*region, restored.Rewritten))
	r.states = append(r.states, restored)
	return nil
}

// beginLives gives each Region a life above any that a backup has seen, because its own may predate a recovery.
func (r *restorer) beginLives() {
	for i := range r.file.Regions {
		region := &r.file.Regions[i]
		seen := r.states[i].Life
		for _, state := range r.states {
			seen = max(seen, state.Survey.Lives[region.Name])
		}
		region.NewLife(seen)
		r.results[i].Life = region.Life
	}
}

func summarizeRestore(region layout.Region, done statedb.Rewritten) Restored {
	t := Restored{
		Region:  region.Name,
		From:    done.From.Seq,
		Seq:     done.Meta.Seq,
		Digest:  done.Meta.Digest.String(),
		Dropped: done.From.Seq - done.Meta.Seq,
	}
	if done.Meta.Seq > 0 {
		t.Time = time.UnixMilli(done.Meta.At).UTC().Format(time.RFC3339Nano)
	}
	for _, id := range done.Lost {
		t.Lost = append(t.Lost, hex.EncodeToString(id[:]))
	}
	return t
}
