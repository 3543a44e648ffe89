package operate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// BackupInfo describes the contents of a backup file.
type BackupInfo struct {
	File      string `json:"file"`
	ClusterID string `json:"clusterId"`
	Region    string `json:"region"`
	Node      string `json:"node,omitempty"` // node that supplied the snapshot
	Life      uint64 `json:"life"`
	Seq       uint64 `json:"seq"`            // sequence number of the last log record
	Time      string `json:"time,omitempty"` // Region time of the last log record, RFC 3339
	Digest    string `json:"digest"`         // hex digest of the state
	Chain     string `json:"chain"`          // head of the event log's hash chain, hex
	Bytes     int64  `json:"bytes"`
	// Keyring is the key ring directory that a new backup depends on, if any. The file does not record it.
	Keyring string `json:"keyring,omitempty"`
	// Sealed means that the backup carries the wrapping keys of its key material, encrypted so that any saved key
	// ring of the Region opens them.
	Sealed bool `json:"sealed,omitempty"`
}

func backupInfo(info backup.Info) BackupInfo {
	return BackupInfo{
		File:      info.File,
		ClusterID: info.ClusterID,
		Region:    info.Region,
		Node:      info.Node,
		Life:      info.Life,
		Seq:       info.Seq,
		Time:      info.Time,
		Digest:    info.Digest,
		Chain:     info.Chain,
		Bytes:     info.Bytes,
		Keyring:   info.Keyring,
		Sealed:    info.Sealed(),
	}
}

// BackupOptions specifies what [Cluster.BackupWith] backs up, and where to.
type BackupOptions struct {
	// Region is the one Region to back up. If it is empty, every Region is.
	Region string
	// To is the new file for one Region, or the directory for all, local or at s3://. Without it and without Region,
	// the backup schedule runs once.
	To string
	// Keyring is a directory to save the key ring in. For all Regions, each gets a subdirectory. Without it, the
	// key ring goes to the schedule's directory, or to those that it was saved in before.
	Keyring string

	// unattended marks a run of the stored schedule. It goes ahead without a key ring, which can still be saved later.
	unattended bool
}

// BackupWith writes the state and event log of running Regions to new files, saves their key rings, and verifies
// each backup with a trial restore. A Region that fails does not stop the others, so the list is valid even with
// an error.
//
// If the directory that a backup depends on cannot take the key ring, and o does not name it, the backup is
// sealed. If there is no such directory, and the key ring was not exported either, BackupWith writes nothing.
func (c *Cluster) BackupWith(ctx context.Context, o BackupOptions) (infos []BackupInfo, err error) {
	regions := c.snapshot().Names()
	if o.Region != "" {
		if _, err := c.Client().Region(o.Region); err != nil {
			return nil, err
		}
		regions = []string{o.Region}
	}
	if o.Region == "" && o.To == "" && c.snapshot().Backups == nil {
		return nil, fmt.Errorf("%w: no backup schedule is set: run `meridian backup --to PLACE --keyring DIRECTORY`, "+
			"or `meridian up --backup-to PLACE --backup-keyring DIRECTORY` for daily backups", ErrUsage)
	}
	if o.Keyring == "" && !o.unattended {
		if unsaved := c.regionsWithoutRing(c.reloaded().File, regions); len(unsaved) > 0 {
			return nil, fmt.Errorf("%w: nothing was written, because a restore needs the key ring of %s, which was "+
				"never saved: add --keyring DIRECTORY", ErrUsage, strings.Join(unsaved, ", "))
		}
	}
	var errs []error
	for _, region := range regions {
		info, err := c.backUpRegion(ctx, region, o)
		if info.File != "" {
			infos = append(infos, backupInfo(info))
		}
		errs = append(errs, asUsage(err))
		if ctx.Err() != nil {
			break
		}
	}
	return infos, errors.Join(errs...)
}

// regionsWithoutRing returns those of the Regions in file whose backups nothing would restore.
func (c *Cluster) regionsWithoutRing(file *layout.Cluster, regions []string) []string {
	hasRing := func(region string) bool { return backup.Catalog{Dir: c.Dir}.HasRing(file, region) }
	return slices.DeleteFunc(slices.Clone(regions), hasRing)
}

func (c *Cluster) backUpRegion(ctx context.Context, region string, o BackupOptions) (backup.Info, error) {
	m, err := c.backups(region)
	if err != nil {
		return backup.Info{}, err
	}
	m.RequireRing = !o.unattended
	if o.Region != "" {
		return m.Backup(ctx, o.To, o.Keyring)
	}
	ringDir := ""
	if o.Keyring != "" {
		ringDir = o.Keyring + "/" + region // filepath.Join would hide an s3:// prefix from the check for one
	}
	if o.To == "" {
		return m.RunScheduled(ctx, ringDir)
	}
	return m.BackupTo(ctx, o.To, ringDir)
}

// Backup is [Cluster.BackupWith] for one Region, whose key ring the caller saves by other means, perhaps later.
func (c *Cluster) Backup(ctx context.Context, region, file string) (BackupInfo, error) {
	m, err := c.backups(region)
	if err != nil {
		return BackupInfo{}, err
	}
	info, err := m.Backup(ctx, file, "")
	return backupInfo(info), asUsage(err)
}

// BackupRing saves the key ring of a running Region in a directory, for [Restore]. It replaces a ring that
// this data directory saved there earlier only if no backup then restores less. The copy's root key
// is protected like those of the nodes.
func (c *Cluster) BackupRing(region, dir string) error {
	m, err := c.backups(region)
	if err != nil {
		return err
	}
	return asUsage(m.CopyRing(context.Background(), dir))
}

// PackRing returns the current key ring of a running Region as one file, which [Restore] accepts in
// place of a directory.
func (c *Cluster) PackRing(region string) (packed []byte, err error) {
	var file bytes.Buffer
	err = c.ExportRing(context.Background(), region, &file)
	return file.Bytes(), err
}

// ExportRing writes the file of [Cluster.PackRing] to w. The key ring counts as saved only if that succeeds.
func (c *Cluster) ExportRing(ctx context.Context, region string, w io.Writer) error {
	m, err := c.backups(region)
	if err != nil {
		return err
	}
	return m.ExportRing(ctx, w)
}

// PrunedFile describes a change that [Cluster.PruneBackups] makes.
type PrunedFile struct {
	Action    string `json:"action"` // "delete backup" or "delete key ring"
	Path      string `json:"path"`
	ClusterID string `json:"clusterId"` // of the cluster that wrote the file
	Region    string `json:"region"`
	// Keys are the IDs of the keys with material that the file stops recovering. A deletion leaves out
	// material that the running Region and its own files keep. Only in a file that has expired can
	// the key be unknown, and its material then appears as "material:HEX".
	Keys []string `json:"keys"`
	// Incomplete means that the key ring may also decrypt keys that were created after it was saved, in
	// backups that this cluster does not know. Keys cannot list those.
	Incomplete bool `json:"incomplete,omitempty"`
	// Accounts has the accounts that lose each of Keys, because several can use one key ID. "*" means that the file
	// does not record the account.
	Accounts map[string][]string `json:"accounts,omitempty"`
}

// PruneBackups deletes the backups and saved key rings that the cluster never deletes by itself: the key rings that its
// current one can replace except for deleted keys, and the inherited files that have expired, or with all, every one.
// Inherited files are those that this data directory did not write, chiefly those of the clusters that it was restored
// from.
//
// It first passes the list of changes to confirm, and makes them only if that returns true. It deletes
// nothing without a replacement unless each affected Region has a backup and a saved key ring of its own that
// pass a trial restore.
func (c *Cluster) PruneBackups(ctx context.Context, all bool, confirm func([]PrunedFile) (bool, error)) error {
	var plans []*backup.PrunePlan
	var blocker error
	files := []PrunedFile{}
	for _, region := range c.snapshot().Names() {
		m, err := c.backups(region)
		if err != nil {
			return err
		}
		plan, err := m.PlanPrune(ctx, all) // includes the trial restore
		if err != nil {
			return asUsage(err)
		}
		blocker = cmp.Or(blocker, plan.Blocker)
		plans = append(plans, plan)
		for _, loss := range plan.Losses {
			files = append(files, PrunedFile(loss))
		}
	}
	confirmed, err := confirm(files)
	switch {
	case err != nil:
		return err
	case !confirmed:
		if blocker != nil {
			c.Note("warning: these changes would be rejected: %v", blocker)
		}
		return nil
	case blocker != nil:
		return asUsage(blocker)
	}
	for _, plan := range plans {
		if err := plan.Apply(ctx); err != nil {
			return fmt.Errorf("only some of the changes were made, run the command again: %w", err)
		}
	}
	return nil
}

// AdoptedFiles counts the files that [Cluster.AdoptBackups] has taken over.
type AdoptedFiles struct {
	Backups  int `json:"backups"`
	KeyRings int `json:"keyRings"` // always 0
}

// AdoptBackups makes the schedule expire the backups that the cluster inherited because its data directory was
// copied, or its schedule's locations changed. Key rings stay inherited; see [Cluster.PruneBackups]. Without force,
// it fails if the original data directory still exists.
func (c *Cluster) AdoptBackups(force bool) (AdoptedFiles, error) {
	backups, err := backup.Catalog{Dir: c.Dir}.Adopt(force)
	return AdoptedFiles{Backups: backups}, asUsage(err)
}

// claimBackups records that this data directory owns the backups that it writes; see [backup.Claim].
func (c *Cluster) claimBackups() error {
	if c.snapshot().Ephemeral {
		return nil // nobody copies its directory, and the first backup claims it
	}
	return backup.Claim(c.Dir, c.Note)
}

// CheckBackups inspects the named backups. For a directory it inspects every file, and calls note
// for each one that is not an intact backup.
func CheckBackups(ctx context.Context, names []string, note func(string, ...any)) (list []BackupInfo, err error) {
	infos, err := backup.Check(ctx, names, note)
	for _, info := range infos {
		list = append(list, backupInfo(info))
	}
	return list, asUsage(err)
}

// asUsage converts a backup.UsageError to an error that matches ErrUsage.
func asUsage(err error) error {
	if errors.As(err, new(backup.UsageError)) {
		return fmt.Errorf("%w: %w", ErrUsage, err)
	}
	return err
}

func (c *Cluster) backups(region string) (*backup.Manager, error) {
	r, err := c.Client().Region(region)
	if err != nil {
		return nil, err
	}
	return &backup.Manager{
		Dir:        c.Dir,
		Name:       region,
		Region:     backupSource{c, r},
		Schedule:   c.snapshot().Backups,
		Logf:       c.Note,
		BeforeStep: c.beforeStep,
	}, nil
}

// backupSource implements backup.Region.
type backupSource struct {
	c      *Cluster
	region *layout.Region
}

// Nodes ranks the responding nodes by their positions, and reports whether a leader is among them.
func (s backupSource) Nodes(ctx context.Context) []string {
	statuses := s.c.Client().Statuses(ctx, s.region)
	ranked := slices.SortedFunc(maps.Keys(statuses), func(a, b string) int {
		x, y := statuses[a], statuses[b]
		return cmp.Or(cmp.Compare(y.Life, x.Life), cmp.Compare(y.Seq, x.Seq), cmp.Compare(a, b))
	})
	if len(ranked) > 0 {
		leader, _ := client.LeaderOf(statuses)
		freshness.Report(ctx, freshness.OfNode(statuses[cmp.Or(leader, ranked[0])]))
	}
	return ranked
}

func (s backupSource) Snapshot(ctx context.Context, name string) (io.ReadCloser, error) {
	node, err := adminapi.Connect(s.c.Program.Network, s.c.Dir, name)
	if err != nil {
		return nil, err
	}
	return node.Backup(ctx)
}

// Ring reads the key ring from the most up-to-date node, because the ring of a partitioned node may
// lack recent deletions.
func (s backupSource) Ring() (*keyring.Ring, error) {
	ranked := s.Nodes(context.Background())
	slices.Reverse(ranked) // an unreachable node has index -1 and sorts last
	region := *s.region
	region.Nodes = slices.SortedStableFunc(slices.Values(region.Nodes), func(a, b layout.Node) int {
		return cmp.Compare(slices.Index(ranked, b.Name), slices.Index(ranked, a.Name))
	})
	return s.c.membership().RegionRing(&region, "")
}

func (s backupSource) Lock() (*keyring.Lock, error) { return datadir.RootLock(s.c.snapshot()) }
