package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/base/backup"
	"github.com/meridian-kms/meridian/cluster/internal/server/datadir"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/control"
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
}

// Backup writes the state and event log of a running Region to a new file, local or at s3://, and
// verifies it with a trial restore. The file holds wrapped key material but no key ring.
func (c *Cluster) Backup(ctx context.Context, region, file string) (BackupInfo, error) {
	m, err := c.backups(region)
	if err != nil {
		return BackupInfo{}, err
	}
	info, err := m.Backup(ctx, file)
	return BackupInfo(info), asUsage(err)
}

// BackupRing copies the key ring of a running Region to a directory, for [Restore]. It replaces an
// older copy of the same ring. Rings from before a recovery are retained for their backups, and key
// material that has been deleted since is crypto-shredded in them. Other clusters' rings are not
// changed. The copy's root key is protected like those of the nodes.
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
	m, err := c.backups(region)
	if err != nil {
		return nil, err
	}
	return m.PackRing()
}

// PrunedFile describes a change that [Cluster.PruneBackups] makes.
type PrunedFile struct {
	Action    string `json:"action"` // "delete backup", "delete key ring" or "shred key ring"
	Path      string `json:"path"`
	ClusterID string `json:"clusterId"` // of the cluster that wrote the file
	Region    string `json:"region"`
	// Keys are the IDs of the keys with material that the file stops recovering. A deletion leaves out
	// material that both the running Region and its own backup have. Material of an unknown key appears
	// as "material:HEX".
	Keys []string `json:"keys"`
	// Incomplete means that the key ring may also decrypt keys that were created after it was saved, in
	// backups that this cluster does not know. Keys cannot list those.
	Incomplete bool `json:"incomplete,omitempty"`
}

// PruneBackups cleans up inherited backups and key ring copies: those that this data directory did not
// write, chiefly the files of the clusters that it was restored from. The cluster never changes them by
// itself. PruneBackups deletes the expired ones, or with all, every one, and crypto-shreds deleted keys in
// the remaining key ring copies.
//
// It first passes the list of changes to confirm, and makes them only if that returns true. It deletes
// nothing unless each affected Region has a backup and a saved key ring of its own that pass a trial restore.
func (c *Cluster) PruneBackups(ctx context.Context, all bool, confirm func([]PrunedFile) (bool, error)) error {
	var plans []*backup.PrunePlan
	var refusal error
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
		refusal = cmp.Or(refusal, plan.Refusal)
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
		if refusal != nil {
			c.Note("warning: these changes would be rejected: %v", refusal)
		}
		return nil
	case refusal != nil:
		return asUsage(refusal)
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
	KeyRings int `json:"keyRings"`
}

// AdoptBackups gives the cluster the backups and key ring copies that it inherited because its data
// directory was copied, or its schedule's locations changed. It then expires them like its own, and shreds
// the deleted keys that a key ring lists. A key ring stays inherited if the original is known to have gone
// on after the copy. Without force, it fails if the original data directory still exists.
func (c *Cluster) AdoptBackups(force bool) (AdoptedFiles, error) {
	for _, region := range c.snapshot().Names() {
		m, err := c.backups(region)
		if err != nil {
			return AdoptedFiles{}, err
		}
		// This only makes the counts right, and fails if the Region is down. Each change checks again.
		_ = m.CheckForTwin(context.Background())
	}
	backups, rings, err := backup.Catalog{Dir: c.Dir}.Adopt(force)
	return AdoptedFiles{Backups: backups, KeyRings: rings}, asUsage(err)
}

// claimBackups records that this data directory owns the backups that it writes; see [backup.Claim].
func (c *Cluster) claimBackups() error {
	if c.snapshot().Ephemeral {
		return nil // nobody copies its directory, and the first backup claims it
	}
	return backup.Claim(c.Dir, c.Note)
}

// InspectBackup reads a backup to its end. The error for a damaged file gives the position.
func InspectBackup(ctx context.Context, file string) (BackupInfo, error) {
	info, err := backup.Inspect(ctx, file)
	return BackupInfo(info), err
}

// CheckBackups inspects the named backups. For a directory it inspects every file, and calls note
// for each one that is not an intact backup.
func CheckBackups(ctx context.Context, names []string, note func(string, ...any)) (list []BackupInfo, err error) {
	infos, err := backup.Check(ctx, names, note)
	for _, info := range infos {
		list = append(list, BackupInfo(info))
	}
	return list, asUsage(err)
}

// Backups expands each directory or S3 prefix in names to the files that it contains.
func Backups(ctx context.Context, names ...string) (files []string, err error) {
	files, err = backup.Files(ctx, names...)
	return files, asUsage(err)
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

		CheckOthers: c.twinCheckExcept(region),
	}, nil
}

// twinCheckExcept returns a function that looks for a twin in the files of the other Regions, at its first call.
func (c *Cluster) twinCheckExcept(skip string) func(context.Context) {
	var once sync.Once
	return func(ctx context.Context) {
		once.Do(func() {
			for _, region := range c.snapshot().Names() {
				m, err := c.backups(region)
				if err == nil && region != skip {
					_ = m.CheckUnknownFiles(ctx) // a Region that is down must not stop the backups of another
				}
			}
		})
	}
}

// backupSource implements backup.Region.
type backupSource struct {
	c      *Cluster
	region *layout.Region
}

func (s backupSource) Nodes(ctx context.Context) []string {
	statuses := s.c.Client().Statuses(ctx, s.region)
	return slices.SortedFunc(maps.Keys(statuses), func(a, b string) int {
		x, y := statuses[a], statuses[b]
		return cmp.Or(cmp.Compare(y.Life, x.Life), cmp.Compare(y.Seq, x.Seq), cmp.Compare(a, b))
	})
}

func (s backupSource) Committed(ctx context.Context) (seq uint64, ok bool) {
	statuses := s.c.Client().Statuses(ctx, s.region)
	for _, status := range statuses {
		seq = max(seq, status.Seq)
	}
	leader, _ := client.LeaderOf(statuses)
	return seq, statuses[leader].Ready
}

func (s backupSource) Snapshot(ctx context.Context, name string) (io.ReadCloser, error) {
	node, err := control.Connect(s.c.Program.Network, s.c.Dir, name)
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
