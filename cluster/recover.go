package cluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/meridian-kms/meridian/cluster/client"
	"github.com/meridian-kms/meridian/cluster/internal/backup"
	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/node"
	"github.com/meridian-kms/meridian/region/node/rebirth"
)

// Recovery is what RecoverRegion did.
type Recovery struct {
	Region string   `json:"region"`
	Source string   `json:"source"` // node or backup whose state the Region goes on with; empty: none
	Life   uint64   `json:"life"`
	Seq    uint64   `json:"seq"` // last record that was kept
	Nodes  []string `json:"nodes"`
	Aside  []string `json:"aside"` // where the old folders are
	Unread []string `json:"unread,omitempty"`
}

// Rescue says what a Region goes on from that lost its majority; zero: from the node that survived with the most of the log.
type Rescue struct {
	Force  bool     // although a majority can be read, or a node has more than the backup
	Empty  bool     // from nothing
	Backup string   // from a backup, or from the newest usable one in a directory
	Keys   []string // folders with its key ring, likewise
	Until  []string // where to stop, likewise
}

// RecoverRegion makes a Region anew, in its place, that lost the majority of its nodes for ever. What the lost nodes alone had is lost. The
// Region gets a new life number, by which other Regions see that it forgot something and tell it again, and all its nodes get new ids: a lost
// one that turns up again is refused.
//
// It changes nothing where the Region has a leader, or, without force, where a majority of its nodes can still be read.
// It may be repeated after whatever ended it.
func (c *Cluster) RecoverRegion(ctx context.Context, name string, from Rescue) (Recovery, error) {
	r := &recoverer{Cluster: c, from: from, did: Recovery{Region: name, Aside: []string{}}, stamp: time.Now()}
	if _, err := c.Client().Region(name); err != nil {
		return r.did, err
	}
	if from.Empty && from.Backup != "" {
		return r.did, fmt.Errorf("%w: a Region is made anew empty or from a backup, not both", ErrUsage)
	}
	unlock, err := c.claimRegion(ctx, name)
	if err != nil {
		return r.did, err
	}
	defer unlock()
	region, err := c.Client().Region(name)
	if err != nil {
		return r.did, err
	}
	r.region = *region
	leader := ""
	if !process.Poll(deposedTime, func() bool { leader, _ = client.LeaderOf(c.Client().Statuses(ctx, region)); return leader == "" }) {
		return r.did, c.advise(ctx, fmt.Errorf("%s has a leader (%s): it lost nothing", name, leader), name)
	}
	return r.did, c.advise(ctx, asUsage(r.run(ctx)), name)
}

// deposedTime is how long a leader that has lost its majority may go on saying that it leads.
const deposedTime = 3 * time.Second

// recoverer recovers one Region.
type recoverer struct {
	*Cluster
	from   Rescue
	region layout.Region
	did    Recovery
	stamp  time.Time
	temp   string // folder for all that is made, in the Region's folder

	lostFiles layout.Files // added to each old node directory; see backup.LostFiles
}

func (r *recoverer) run(ctx context.Context) (err error) {
	r.temp = r.draft(r.region.Name)
	if err := os.Mkdir(r.temp, 0o700); err != nil {
		return err
	}
	defer discard(r.temp) // what is of use was moved away
	var alive []string
	voting, voters := 0, len(r.region.Voters())
	for _, n := range r.region.Nodes {
		_, silent := r.Client().NodeStatus(ctx, n.Name)
		if n.Remote && silent == nil || r.node(n.Name).Lives() {
			if !n.Remote { // the others are asked for their state
				alive = append(alive, n.Name)
			}
			if !n.ReadReplica {
				voting++
			}
		}
	}
	if voting > voters/2 && !r.from.Force {
		return fmt.Errorf("%d of %d voting nodes of %s run: they may yet elect a leader (`meridian status`, `meridian heal`); --force recovers it all the same",
			voting, voters, r.region.Name)
	}
	if len(alive) > 0 {
		r.Note("stopping %s", strings.Join(alive, ", "))
		if err := r.Stop(ctx, alive...); err != nil {
			return err
		}
	}
	best, err := r.choose(ctx)
	if err != nil {
		return err
	}
	points, err := parsePoints(r.from.Until, []string{r.region.Name})
	if err != nil {
		return err
	}
	for _, n := range r.region.Nodes {
		if n.Remote { // it has no part in what comes, and its machine gets a new one when it starts it again
			if err := r.Stop(ctx, n.Name); err != nil {
				r.Note("end node %s on its machine: %v", n.Name, err)
			}
		}
	}
	if err := r.begin(best, points[r.region.Name]); err != nil {
		return err
	}
	return r.resume(ctx)
}

// survivor is a node's state, extracted.
type survivor struct {
	name    string
	file    string
	meta    keystore.Meta
	ring    *keyring.Ring
	current bool // the folder is that of the node in cluster.json, not one that an earlier call made

	// For a backup, these replace the fields above.
	backup backup.Info
	rings  *backup.Rings
}

// choose returns the state to go on with.
func (r *recoverer) choose(ctx context.Context) (best survivor, err error) {
	best, readable := r.best(ctx)
	if r.lostFiles, err = backup.LostFiles(r.Dir, best.ring, best.file); err != nil {
		r.Note("warning: the old key rings of %s may keep decrypting keys that are deleted later: %v", r.region.Name, err)
	}
	voters := len(r.region.Voters())
	switch {
	case readable > voters/2 && !r.from.Force:
		return best, fmt.Errorf("%d of %d voting nodes of %s can be read: that is a majority, so `meridian start %s` loses nothing; --force recovers it all the same",
			readable, voters, r.region.Name, r.region.Name)
	case !r.from.Empty && r.from.Backup == "":
		if best.name == "" {
			return best, fmt.Errorf("no node of %s can be read", r.region.Name)
		}
		return best, nil
	case best.name != "" && !r.from.Force:
		return best, fmt.Errorf("node %s has record %d of %s: `meridian recover-region %s --accept-data-loss` goes on from there, and --force does as you say",
			best.name, best.meta.Seq, r.region.Name, r.region.Name)
	case r.from.Empty:
		return r.empty()
	}
	return r.backup(ctx)
}

// empty is the state of a Region without keys, under a key ring of its own.
func (r *recoverer) empty() (s survivor, err error) {
	s.file = filepath.Join(r.temp, "empty")
	if s.ring, err = keyring.New(r.File.ID, r.region.Name, rand.Reader); err != nil {
		return s, err
	}
	out, err := os.OpenFile(s.file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return s, err
	}
	s.meta, err = rebirth.Empty(r.File.ID, r.region.Name, s.file+".scratch", out)
	return s, errors.Join(err, out.Close())
}

// backup selects the backup to recover from.
func (r *recoverer) backup(ctx context.Context) (s survivor, err error) {
	accept := func(b backup.Info) error {
		switch {
		case b.Region != r.region.Name:
			return fmt.Errorf("%w: %s is a backup of %s, not of %s", ErrUsage, b.File, b.Region, r.region.Name)
		case !backup.BelongsTo(b, r.File) && !r.from.Force:
			return fmt.Errorf("%s is a backup of cluster %s, and this one is %s: --force takes it all the same, which is right if this cluster was restored from that one",
				b.File, b.ClusterID, r.File.ID)
		}
		return nil
	}
	s.rings = backup.NewRings(ctx, r.from.Keys)
	chosen, _, err := backup.Select(ctx, r.from.Backup, r.region.Name, s.rings, accept, r.Note)
	if err != nil {
		return s, err
	}
	s.backup = chosen[0]
	return s, accept(s.backup)
}

// best extracts the state of every node that can be read, and returns the one with the most of the log. Readable are voters as cluster.json
// has them.
func (r *recoverer) best(ctx context.Context) (best survivor, readable int) {
	for i, n := range r.region.Nodes {
		s := survivor{name: n.Name, file: filepath.Join(r.temp, fmt.Sprintf("state-%d", i+1))}
		extract := r.extract
		if n.Remote {
			extract = r.fetch
		}
		if err := extract(ctx, &s, n); err != nil {
			r.did.Unread = append(r.did.Unread, fmt.Sprintf("%s: %v", n.Name, err))
			r.Note("node %s cannot be read: %v", n.Name, err)
			if place := r.Dir.Node(n.Name); !n.Remote && exists(place.NodeFile()) { // later advice counts on it no more
				_ = r.node(n.Name).Fail(node.ExitUnusable)
			}
			continue
		}
		if s.current && !n.ReadReplica {
			readable++
		}
		r.Note("node %s has record %d of life %d (entry %d of term %d)", n.Name, s.meta.Seq, s.meta.Life, s.meta.Index, s.meta.Term)
		if best.name == "" || rebirth.Later(s.meta, best.meta) {
			best = s
		}
	}
	return best, readable
}

// fetch is extract for a node on another machine, which goes on running.
func (r *recoverer) fetch(ctx context.Context, s *survivor, n layout.Node) (err error) {
	ctx, cancel := context.WithTimeout(ctx, backup.SnapshotTimeout)
	defer cancel()
	node, err := control.Connect(r.Program.Network, r.Dir, n.Name)
	if err != nil {
		return err
	}
	state, err := node.Remains(ctx)
	if err != nil {
		return err
	}
	defer state.Close()
	out, err := os.OpenFile(s.file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	s.current = true
	s.meta, err = backup.InspectState(io.TeeReader(state, out), nil)
	if err = errors.Join(err, out.Close()); err == nil {
		s.ring, err = r.ringOf(n)
	}
	return err
}

// extract writes the state of a node to s.file.
func (r *recoverer) extract(_ context.Context, s *survivor, n layout.Node) error {
	d := r.Dir.Node(s.name)
	f, err := layout.ReadNode(d)
	if err != nil {
		return err
	}
	if f.ClusterID != r.File.ID || f.Name != s.name {
		return fmt.Errorf("%s is the folder of node %s of cluster %s", d, f.Name, f.ClusterID)
	}
	if f.Joining {
		return errors.New("it was still joining")
	}
	if s.ring, err = openRing(d); err != nil {
		return err
	}
	out, err := os.OpenFile(s.file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	s.current = f.ID == n.ID
	s.meta, err = rebirth.Extract(d, r.File.ID, r.region.Name, s.file+".scratch", out)
	return errors.Join(err, out.Close())
}

// replay writes the initial snapshot of the Region's next life to file.
func (r *recoverer) replay(s survivor, file string, o keystore.Origin) (done backup.Restored, err error) {
	o.ClusterID, o.Domain = r.File.ID, rebirth.Domain(r.region.Name)
	if s.rings != nil {
		return s.rings.Restore(s.backup, file, o)
	}
	in, err := os.Open(s.file)
	if err != nil {
		return done, err
	}
	defer in.Close()
	if done.Begun, err = rebirth.Begin(in, file, s.ring, o); err != nil {
		return done, fmt.Errorf("state of %s: %w", cmp.Or(s.name, "an empty Region"), err)
	}
	if !r.from.Empty { // an empty Region's ring has no ancestors
		done.Lineage, err = backup.Lineage(done.Ring, s.ring, r.File, file)
	}
	return done, err
}

// step lets a test simulate a crash before a file change.
func (c *Cluster) step(name string) error {
	if c.beforeStep == nil {
		return nil
	}
	return c.beforeStep(name)
}

// begin makes the folders of all nodes anew, puts them in the place of the old ones, and enters the new ids.
func (r *recoverer) begin(best survivor, until keystore.Origin) error {
	file := filepath.Join(r.temp, "reborn")
	begun, err := r.replay(best, file, until)
	if err != nil {
		return err
	}
	if len(begun.Lost) > 0 {
		r.Note("%s: %d key materials were deleted after that point: nothing they encrypted can be read", r.region.Name, len(begun.Lost))
	}
	next := r.region
	next.RingLineage = begun.Lineage
	next.NewLife(begun.Life)
	if public := begun.Ring.Public(); !bytes.Equal(public.Signing, next.SigningKey) {
		next.FormerKeys = append([][]byte{next.SigningKey}, next.FormerKeys...)
		next.SigningKey, next.NKey = public.Signing, public.NKey
	}
	r.keepPlaces(&next)
	for i := range next.Nodes {
		next.Nodes[i].ID = uuid.NewString()
	}
	made := layout.Dir(filepath.Join(r.temp, "nodes"))
	if err := writeReborn(made, r.File, next, begun.Ring, file, begun.Meta); err != nil {
		return err
	}
	r.did.Source, r.did.Life, r.did.Seq = cmp.Or(best.name, best.backup.File), next.Life, begun.Meta.Seq
	// The survivor that everything was made of goes last: until then it can all be made again.
	for _, last := range []bool{false, true} {
		for _, n := range next.Nodes {
			if (n.Name == best.name) != last {
				continue
			}
			if err := r.swap(string(made.Node(n.Name)), n.Name); err != nil {
				return err
			}
			r.did.Nodes = append(r.did.Nodes, n.Name)
		}
	}
	if err := r.step("write cluster file"); err != nil {
		return err
	}
	return r.enterRegion(next)
}

// keepPlaces leaves the nodes that run here in a Region. Those on other machines are awaited; if there are no others, one here stands in.
func (r *recoverer) keepPlaces(next *layout.Region) {
	next.Nodes = nil
	next.Awaits = slices.Clone(r.region.Awaits)
	for _, n := range r.region.Nodes {
		if n.Remote {
			next.Awaits = append(next.Awaits, layout.Awaited{Name: n.Name, Host: n.Host()})
			r.Note("node %s is made anew when its machine, %s, joins again", n.Name, n.Host())
			continue
		}
		next.Nodes = append(next.Nodes, n)
	}
	if len(next.Nodes) == 0 {
		standIn(r.File, next)
	}
}

// writeReborn makes below d the folders of a Region's nodes that begin with a state.
func writeReborn(d layout.Dir, c *layout.Cluster, r layout.Region, ring *keyring.Ring, file string, m keystore.Meta) error {
	lock, err := rootLock(c)
	if err != nil {
		return err
	}
	for _, n := range r.Nodes {
		dir := d.Node(n.Name)
		if err := os.MkdirAll(string(dir), 0o700); err != nil {
			return err
		}
		f := layout.NodeFile{Format: layout.Format, ClusterID: c.ID, Region: r.Name, Name: n.Name, ID: n.ID}
		if err := writeNode(dir, ring, lock, f); err != nil {
			return err
		}
		if err := rebirth.Plant(dir, r, n.ID, file, m); err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	return nil
}

// swap puts a node's old folder aside and a new one in its place.
func (r *recoverer) swap(made, name string) error {
	if err := r.step("move old node directory aside"); err != nil {
		return err
	}
	aside, err := putAside(string(r.Dir.Node(name)), lostSuffix, r.stamp)
	if err != nil {
		return err
	}
	if aside != "" {
		r.did.Aside = append(r.did.Aside, aside)
		if err := layout.Dir(aside).Take(r.lostFiles); err != nil { // a failed disk must not stop the recovery
			r.Note("warning: the key ring in %s may keep decrypting keys that are deleted later: %v", aside, err)
		}
	}
	if err := r.step("install node directory"); err != nil {
		return err
	}
	return os.Rename(made, string(r.Dir.Node(name)))
}

// enterRegion writes a Region's nodes and life to cluster.json, as that is now.
func (c *Cluster) enterRegion(next layout.Region) error {
	return c.changeRegion(next.Name, func(region *layout.Region) { *region = next })
}

// resume starts the nodes where a cluster runs around them.
func (r *recoverer) resume(ctx context.Context) error {
	r.Note("%s goes on from record %d of %s, in life %d", r.region.Name, r.did.Seq, cmp.Or(r.did.Source, "nothing"), r.did.Life)
	r.pushLayout(ctx)
	for _, old := range r.did.Aside {
		r.Note("an old folder is %s: remove it when you no longer need it, its key ring still decrypts keys that have not been deleted", old)
	}
	if !process.Supervisor(r.Dir).Lives() {
		r.Note("the cluster is down: `meridian up` starts it")
		return nil
	}
	return r.Start(ctx, r.did.Nodes...)
}
