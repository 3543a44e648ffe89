package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/clients"
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/operate"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/family"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
)

// Timing of the reads of the event logs during a run.
const (
	shreddingInterval    = 500 * time.Millisecond
	shreddingReadTimeout = 2 * time.Second // a paused node must not hold up the checker
)

// A shreddingChecker is the checker "shredding": once a Region has logged KeyMaterialDestroyed, no key ring on
// the disks of its nodes may hold a key that the material was wrapped under. Material that is imported again gets
// a new wrapping key, so the old one must stay destroyed.
//
// The checker follows the event logs and opens the key rings soon after each such event. At the end of the run it
// would be too late to notice an event that did not wait for a stopped or partitioned node.
type shreddingChecker struct {
	c       *operate.Cluster
	rec     *history.Recorder // the clock
	regions []*regionShredding
}

// regionShredding is the state of the checker for one Region.
type regionShredding struct {
	name      string
	life      uint64                  // the Region's recovery epoch when the log was read
	next      uint64                  // the next log record to read
	leaves    map[materialID][]uint64 // the wrapping keys of material that is not destroyed
	destroyed []destroyedMaterial
	exposures []exposure
}

// startOver forgets the log, of which a recovery has discarded a part. The new life's key ring can use the same
// leaves for other material.
func (r *regionShredding) startOver(life uint64) {
	*r = regionShredding{name: r.name, life: life, next: 1, leaves: map[materialID][]uint64{}, exposures: r.exposures}
}

type materialID struct {
	account, key string
	id           family.MaterialID
}

// A destroyedMaterial is key material that a KeyMaterialDestroyed event names.
type destroyedMaterial struct {
	materialID
	leaves []uint64
	seq    uint64 // of the event's log record
}

// An exposure is a key ring that could unwrap destroyed material.
type exposure struct {
	destroyedMaterial
	node string
	at   int64 // nanoseconds since recording began
}

func newShreddingChecker(c *operate.Cluster, rec *history.Recorder) *shreddingChecker {
	s := &shreddingChecker{c: c, rec: rec}
	for _, region := range c.File.Regions {
		r := &regionShredding{name: region.Name}
		r.startOver(region.Life)
		s.regions = append(s.regions, r)
	}
	return s
}

// follow checks each newly destroyed material until ctx is done. It asks a Region's nodes in turn, because a
// partitioned one responds, but without the latest records.
func (s *shreddingChecker) follow(ctx context.Context) {
	var wg sync.WaitGroup
	for _, r := range s.regions {
		wg.Go(func() {
			for round := 0; ctx.Err() == nil; round++ {
				nodes := s.nodesOf(r)
				known := len(r.destroyed)
				limit, cancel := context.WithTimeout(ctx, shreddingReadTimeout)
				_ = s.readLog(limit, r, nodes[round%len(nodes)].Name) // the next node continues where this one failed
				cancel()
				s.nodesOf(r) // drops what was read across a recovery
				if len(r.destroyed) > known {
					s.openRings(r, r.destroyed[known:])
				}
				wake.Sleep(ctx, shreddingInterval)
			}
		})
	}
	wg.Wait()
}

// nodesOf returns the Region's current nodes, which faults add and remove. If the Region has been recovered since
// the last call, the checker starts over there.
func (s *shreddingChecker) nodesOf(r *regionShredding) []layout.Node {
	file, err := layout.ReadCluster(s.c.Dir)
	if err != nil {
		file = s.c.File
	}
	region, _ := file.Region(r.name)
	if region.Life > r.life {
		r.startOver(region.Life)
	}
	return region.Nodes
}

// readLog reads the Region's unread log records from a node.
func (s *shreddingChecker) readLog(ctx context.Context, r *regionShredding, name string) error {
	node, err := adminapi.Connect(s.c.Program.Network, s.c.Dir, name)
	if err != nil {
		return err
	}
	for stored, err := range node.Records(ctx, r.next) {
		if err != nil {
			return err
		}
		if err := r.addRecord(stored); err != nil {
			return err
		}
	}
	return nil
}

func (r *regionShredding) addRecord(stored adminapi.Record) error {
	record, err := codec.DecodeRecord(stored.Record)
	if err != nil {
		return err
	}
	for _, encoded := range record.Events {
		if name := codec.Name(encoded); name != "MaterialsWrapped" && name != "KeyMaterialDestroyed" {
			continue
		}
		event, err := codec.Decode(encoded)
		if err != nil {
			return err
		}
		r.addEvent(stored.Seq, event)
	}
	r.next = stored.Seq + 1
	return nil
}

func (r *regionShredding) addEvent(seq uint64, event keyengine.Event) {
	switch e := event.(type) {
	case keyengine.MaterialsWrapped:
		for _, m := range e.Materials {
			id := materialID{e.Account, e.KeyID, m.ID}
			r.leaves[id] = append(r.leaves[id], m.Leaf)
		}
	case keyengine.KeyMaterialDestroyed:
		for _, material := range e.Materials {
			id := materialID{e.Account, e.KeyID, material}
			if leaves := r.leaves[id]; leaves != nil { // the credential of a custom key store has none
				r.destroyed = append(r.destroyed, destroyedMaterial{id, leaves, seq})
			}
			delete(r.leaves, id)
		}
	}
}

// openRings notes the stored key rings that can unwrap one of the materials. It returns the nodes whose rings it
// could not open, because they are locked, damaged or on another machine.
func (s *shreddingChecker) openRings(r *regionShredding, materials []destroyedMaterial) (unopened []string) {
	for _, n := range s.nodesOf(r) {
		at := s.rec.Now()
		ring, err := s.c.Dir.Node(n.Name).Ring().Open()
		if err != nil || n.Remote {
			unopened = append(unopened, n.Name)
			continue
		}
		i := slices.IndexFunc(materials, func(m destroyedMaterial) bool {
			return slices.ContainsFunc(m.leaves, ring.HasLeaf)
		})
		if i >= 0 {
			r.exposures = append(r.exposures, exposure{materials[i], n.Name, at})
		}
	}
	return unopened
}

// verdict reads the rest of the logs, checks all destroyed material once more, and returns the result. It must
// be called after follow has returned.
func (s *shreddingChecker) verdict(ctx context.Context) clients.Verdict {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	v := clients.Verdict{Checker: "shredding", Unit: "materials"}
	for _, r := range s.regions {
		nodes := s.nodesOf(r)
		var failures []error
		for _, n := range nodes {
			if err := s.readLog(ctx, r, n.Name); err != nil {
				failures = append(failures, err)
			}
		}
		if len(failures) == len(nodes) {
			v.Undecided = fmt.Sprintf("cannot read the event log of %s: %v", r.name, errors.Join(failures...))
		}
		if len(r.destroyed) == 0 {
			continue
		}
		unopened := s.openRings(r, r.destroyed)
		if len(unopened) < len(nodes) {
			v.Checked += len(r.destroyed)
		}
		for _, name := range unopened {
			v.Notes = append(v.Notes, "unjudged: the key ring of "+name+" is locked, damaged or on another machine")
		}
		if v.Violation == "" && len(r.exposures) > 0 {
			v.Violation = r.exposures[0].String()
		}
	}
	if v.Checked == 0 && v.Notes == nil {
		v.Notes = []string{"no key material was destroyed"}
	}
	return v
}

// String describes the exposure as a violation.
func (e exposure) String() string {
	return fmt.Sprintf(
		"at %.3f s, the stored key ring of %s could unwrap material %.8s of key %s, "+
			"although log record %d has its KeyMaterialDestroyed event",
		time.Duration(e.at).Seconds(), e.node, e.id, e.key, e.seq,
	)
}
