package cluster

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/archive"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node/rebirth"
	"github.com/meridian-kms/meridian/region/rootlock"
)

// RestoreOptions say what Restore makes of backups.
type RestoreOptions struct {
	Backups []string          // files as Backups takes them, one for each Region, in the order of the Regions
	Keys    []string          // with the key rings: folders of a node (root.key and keystore), of such folders by Region, or of a whole cluster; files of PackRing
	Until   []string          // where to stop: a time (RFC 3339) for all Regions, or REGION=SEQ; none: at the end
	Nodes   int               // 0: as many as there were
	Port    int               // 0: as it was
	RootKey string            // as Options has it
	Hosts   map[string]string // likewise: these nodes come to be when their machines join
	Access
	Archive string // of records that have left the event logs, to restore an earlier state; empty: none
}

// Restored is what Restore did with one Region.
type Restored struct {
	Region  string   `json:"region"`
	From    uint64   `json:"from"` // last record of the backup
	Seq     uint64   `json:"seq"`  // last record that was kept
	Time    string   `json:"time,omitempty"`
	Life    uint64   `json:"life"`
	Digest  string   `json:"digest"`
	Dropped uint64   `json:"dropped"`        // records after the point
	Lost    []string `json:"lost,omitempty"` // materials that were deleted after the point
}

// Restore makes a new cluster of backups, with a cluster id of its own and each Region in its next life. It is there
// whole or not at all, and does not run yet. The backups and the folders with the keys are left as they are.
func Restore(ctx context.Context, dir string, o RestoreOptions, p process.Program, note func(string, ...any)) (*Cluster, []Restored, error) {
	d, err := client.Folder(dir)
	if err != nil {
		return nil, nil, err
	}
	r := &restorer{options: o, program: p, note: note}
	err = createAtomically(d, func(made layout.Dir) error {
		r.made = made
		return r.run(ctx)
	})
	switch {
	case errors.Is(err, errMade):
		return nil, nil, fmt.Errorf("%w: %s holds a cluster: name another folder for the new one with --data", ErrUsage, d)
	case err != nil && strings.Contains(err.Error(), syscall.ENOSPC.Error()): // the store says it in words alone
		return nil, r.did, fmt.Errorf("%w: nothing was left of the new cluster; make room for %s, or name a folder elsewhere with --data", err, d)
	case err != nil:
		return nil, r.did, err
	}
	return &Cluster{Dir: d, File: r.file, Program: p, Note: note}, r.did, nil
}

// restorer makes the folder of one new cluster.
type restorer struct {
	options RestoreOptions
	program process.Program
	note    func(string, ...any)
	file    *layout.Cluster
	was     *layout.Cluster // that of the backups; nil: it is not known
	made    layout.Dir      // its parent takes what is needed on the way
	did     []Restored
}

func (r *restorer) run(ctx context.Context) error {
	backups, points, err := r.plan(ctx)
	if err != nil {
		return err
	}
	c := &Cluster{Dir: r.made, File: r.file, Program: r.program, Note: r.note}
	if err := c.checkPorts(allPorts(r.file)); err != nil {
		return err
	}
	kept := false
	for i, b := range backups {
		if err := r.region(ctx, &r.file.Regions[i], b, points[b.Region]); err != nil {
			return err
		}
		kept = kept || r.did[i].Seq > 0 || r.did[i].From == 0
	}
	if !kept {
		return fmt.Errorf("%w: no Region has a record up to that time", ErrUsage)
	}
	if err := found(r.made, r.file); err != nil {
		return err
	}
	return layout.WriteCluster(r.made, r.file)
}

// plan looks at every backup, and lays out the cluster.
func (r *restorer) plan(ctx context.Context) (backups []BackupInfo, points map[string]keystore.Origin, err error) {
	var files []string
	for _, name := range r.options.Backups {
		there, err := Backups(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		files = append(files, newestOf(there)...)
	}
	for _, file := range files {
		b, err := InspectBackup(ctx, file)
		if err != nil {
			return nil, nil, err
		}
		if len(backups) > 0 && b.ClusterID != backups[0].ClusterID {
			return nil, nil, fmt.Errorf("%w: %s and %s are of different clusters", ErrUsage, backups[0].File, b.File)
		}
		if i := slices.IndexFunc(backups, func(other BackupInfo) bool { return other.Region == b.Region }); i >= 0 {
			return nil, nil, fmt.Errorf("%w: %s and %s are both backups of %s: name one of them", ErrUsage, backups[i].File, b.File, b.Region)
		}
		backups = append(backups, b)
	}
	if r.was = formerLayout(r.options.Keys, backups); r.was != nil {
		place := func(b BackupInfo) int { return slices.Index(r.was.Names(), b.Region) }
		slices.SortStableFunc(backups, func(a, b BackupInfo) int { return place(a) - place(b) })
		r.noteMachines(r.was)
	}
	var regions []string
	for _, b := range backups {
		regions = append(regions, b.Region)
	}
	r.file, err = plan(Options{
		Regions: regions, Nodes: r.options.Nodes, Port: r.options.Port, RootKey: r.options.RootKey, Hosts: r.options.Hosts, Access: r.options.Access, like: r.was,
	})
	if err != nil {
		return nil, nil, err
	}
	for i := range r.file.Regions {
		awaitMachines(r.file, &r.file.Regions[i])
	}
	points, err = parsePoints(r.options.Until, regions)
	return backups, points, err
}

// formerLayout finds the cluster.json of the backups' cluster beside the key rings; nil: it is not there, or lacks a Region.
func formerLayout(keys []string, backups []BackupInfo) *layout.Cluster {
	for _, path := range keys {
		if text := packedFile(path, layout.Dir("").ClusterFile()); text != nil {
			if c, err := layout.ParseCluster(text); err == nil && hasAll(c, backups) {
				return c
			}
		}
		folders := []string{path, filepath.Dir(path), filepath.Dir(filepath.Dir(path))} // of a cluster, a Region or a node
		for _, b := range backups {
			folders = append(folders, filepath.Join(path, b.Region))
		}
		for _, folder := range folders {
			if c, err := layout.ReadCluster(layout.Dir(folder)); err == nil && hasAll(c, backups) {
				return c
			}
		}
	}
	return nil
}

func hasAll(c *layout.Cluster, backups []BackupInfo) bool {
	return !slices.ContainsFunc(backups, func(b BackupInfo) bool {
		_, ok := c.Region(b.Region)
		return !ok || b.ClusterID != c.ID
	})
}

// noteMachines says how nodes come back to the machines that they were on, where nobody asked for that.
func (r *restorer) noteMachines(was *layout.Cluster) {
	var flags []string
	for _, region := range was.Regions {
		for _, n := range region.Nodes {
			if n.Remote {
				flags = append(flags, "--host "+n.Name+"="+n.Host())
			}
		}
	}
	if len(r.options.Hosts) == 0 && len(flags) > 0 {
		r.note("all nodes will be on this machine. As it was, restore with: --listen-peers %s %s", peersHost(was), strings.Join(flags, " "))
	}
}

// awaitMachines leaves the nodes of a Region here. The others come to be when their machines join, and until then one here stands in.
func awaitMachines(c *layout.Cluster, r *layout.Region) {
	for _, n := range r.Nodes {
		if n.Remote {
			r.Awaits = append(r.Awaits, layout.Awaited{Name: n.Name, Host: n.Host()})
		}
	}
	r.Nodes = slices.DeleteFunc(r.Nodes, func(n layout.Node) bool { return n.Remote })
	if len(r.Nodes) == 0 {
		standIn(c, r)
	}
}

// parsePoints reads where each Region's history is to end.
func parsePoints(until, regions []string) (map[string]keystore.Origin, error) {
	points := map[string]keystore.Origin{}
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
			return nil, fmt.Errorf("%w: %.80q is neither a time such as 2026-01-31T12:00:00Z nor a Region of the backups with a seq such as %s=42", ErrUsage, text, regions[0])
		}
		o := points[name]
		o.Seq = seq
		points[name] = o
	}
	return points, nil
}

// region makes the folders of one Region's nodes.
func (r *restorer) region(ctx context.Context, region *layout.Region, b BackupInfo, o keystore.Origin) error {
	ring, err := findRing(r.options.Keys, b)
	if err != nil {
		return err
	}
	public := ring.Public()
	region.SigningKey, region.NKey, region.Bootstrapped = public.Signing, public.NKey, true
	if r.was != nil { // other Regions have records that the Region signed before it lost everything once
		was, _ := r.was.Region(region.Name)
		region.FormerKeys = slices.DeleteFunc(was.SigningKeys(), func(key []byte) bool { return bytes.Equal(key, public.Signing) })
	}
	for i := range region.Nodes {
		region.Nodes[i].ID = uuid.NewString()
	}
	o.ClusterID, o.Domain = r.file.ID, rebirth.Domain(region.Name)
	if r.options.Archive != "" {
		past, err := archive.Open(context.Background(), r.options.Archive, region.Name)
		if err != nil {
			return err
		}
		o.Past = past.Past(context.Background())
	}
	file := filepath.Join(filepath.Dir(string(r.made)), region.Name)
	in, err := openBackup(ctx, b.File)
	if err != nil {
		return err
	}
	defer in.Close()
	begun, err := rebirth.Begin(in, file, ring, o)
	if err != nil {
		return fmt.Errorf("%s: %w", b.File, err)
	}
	region.NewLife(begun.Life)
	if err := writeReborn(r.made, r.file, *region, begun.Ring, file, begun.Meta); err != nil {
		return err
	}
	r.did = append(r.did, r.told(*region, begun.Rewritten))
	return nil
}

func (r *restorer) told(region layout.Region, done keystore.Rewritten) Restored {
	t := Restored{
		Region: region.Name, From: done.From.Seq, Seq: done.Meta.Seq, Life: region.Life, Digest: done.Meta.Digest.String(),
		Dropped: done.From.Seq - done.Meta.Seq,
	}
	if done.Meta.Seq > 0 {
		t.Time = time.UnixMilli(done.Meta.At).UTC().Format(time.RFC3339Nano)
	}
	for _, id := range done.Lost {
		t.Lost = append(t.Lost, hex.EncodeToString(id[:]))
	}
	if len(t.Lost) > 0 {
		r.note("%s: %d key materials were deleted after that point: nothing they encrypted can be read", region.Name, len(t.Lost))
	}
	return t
}

// findRing finds the key ring of a backup's Region where the caller said.
func findRing(places []string, b BackupInfo) (*keyring.Ring, error) {
	reasons := errors.New("no --keyring was given")
	for _, place := range places {
		for _, open := range rings(place, b.Region) {
			ring, err := open()
			switch {
			case err != nil:
				reasons = err
			case ring.Region() != b.Region || ring.ClusterID() != b.ClusterID:
				reasons = fmt.Errorf("%s is the key ring of %s of cluster %s", place, ring.Region(), ring.ClusterID())
			default:
				return ring, nil
			}
		}
	}
	return nil, fmt.Errorf("the key ring of %s of cluster %s is needed, and a backup does not hold it: name a folder with keystore and root.key of one of its nodes, or a file of `meridian keyring`, with --keyring: %w",
		b.Region, b.ClusterID, reasons)
}

// rings lists the key rings that may be at a place.
func rings(place, region string) (list []func() (*keyring.Ring, error)) {
	names := layout.NodeDir("").Ring()
	if root, keystore := packedFile(place, names.Root), packedFile(place, names.Keystore); root != nil && keystore != nil {
		return append(list, func() (*keyring.Ring, error) {
			return rootlock.ReadRing(context.Background(), root, keystore, rootlock.Given())
		})
	}
	for _, d := range ringFolders(place, region) {
		list = append(list, func() (*keyring.Ring, error) { return openRing(d) })
	}
	return list
}

// packedFile returns a file of what PackRing made; nil: the path is of something else.
func packedFile(path, name string) []byte {
	var files layout.Files
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > maxWelcome {
		return nil
	}
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &files) != nil {
		return nil
	}
	return files[filepath.Base(name)]
}

// ringFolders lists where the key ring of a Region may be, in a folder that the caller named.
func ringFolders(folder, region string) []layout.NodeDir {
	dirs := []layout.NodeDir{layout.NodeDir(folder)}
	if d := layout.NodeDir(filepath.Join(folder, region)); exists(d.Keystore()) {
		dirs = append(dirs, d)
	}
	for n := 1; n <= layout.MaxNodes; n++ {
		d := layout.Dir(folder).Node(layout.NodeName(region, n))
		if exists(d.Keystore()) {
			dirs = append(dirs, d)
		}
	}
	if len(dirs) > 1 { // of several Regions
		return dirs[1:]
	}
	return dirs
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
