package simulator

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// The rare situations that a search is meant to reach.
const (
	ElectionInHandoff  = "leader change during a handoff"
	ElectionInRotation = "leader change during a rotation"
	ElectionInSkew     = "leader change while a clock is wrong"
	AdvanceInPartition = "clock advance during a partition"
	ElectionInStall    = "leader change while a node is slow"
	Reelection         = "re-election of a former leader"
	SnapshotInRotation = "snapshot install during a rotation"
	PowerLossInRing    = "power loss while a key ring is saved"
	CrashInSnapshot    = "crash while a snapshot is taken or installed"
	CrashInAppend      = "crash while Raft entries are written"
	CrashInVote        = "crash while a vote is stored"
	ExitOnHungDisk     = "exit of a node whose disk hangs"
)

// A situation can occur in a cluster of at least the given size, when faults of the given kinds overlap.
type situation struct {
	name           string
	regions, nodes int
	kinds          []chaos.Kind
	tuning         Tuning // overrides the seed's SnapshotEvery and PowerLossAt
}

// situations lists the rare situations at which seeds aim. Replication lag prolongs a rotation.
var situations = []situation{
	{ElectionInSkew, 1, 3, []chaos.Kind{"skew", chaos.Isolate}, Tuning{}},
	{Reelection, 1, 3, []chaos.Kind{"reelect"}, Tuning{}},
	{ElectionInStall, 1, 3, []chaos.Kind{"slow-disk", chaos.Isolate}, Tuning{}},
	{SnapshotInRotation, 2, 3, []chaos.Kind{chaos.Lag, chaos.Rotate, powerLoss}, Tuning{SnapshotEvery: 8}},
	{PowerLossInRing, 1, 1, []chaos.Kind{powerLoss, chaos.Rotate}, Tuning{PowerLossAt: "save "}},
	{CrashInSnapshot, 1, 1, []chaos.Kind{powerLoss}, Tuning{SnapshotEvery: 8, PowerLossAt: "write snapshot"}},
	{CrashInAppend, 1, 1, []chaos.Kind{powerLoss}, Tuning{PowerLossAt: "write entries"}},
	{CrashInVote, 1, 3, []chaos.Kind{powerLoss, chaos.Isolate}, Tuning{PowerLossAt: "write LastVote"}},
}

// Situations lists the names of the rare situations.
func Situations() []string {
	names := []string{ElectionInHandoff, ElectionInRotation, AdvanceInPartition} // common in seeds with a focus
	for _, s := range situations {
		names = append(names, s.name)
	}
	return append(names, ExitOnHungDisk) // only a long run can reach it, so no seed aims at it
}

// chooseSituation chooses a situation that the trial's cluster can reach, and returns the kinds of fault that it needs.
func (t *Trial) chooseSituation(r *rand.Rand) []chaos.Kind {
	for {
		s := pick(r, situations...)
		if len(t.Regions) >= s.regions && t.Nodes >= s.nodes {
			t.Aim = s.name
			t.Tuning.PowerLossAt = s.tuning.PowerLossAt
			t.Tuning.SnapshotEvery = cmp.Or(s.tuning.SnapshotEvery, t.Tuning.SnapshotEvery)
			if s.name == SnapshotInRotation && t.Lag == nil { // a node installs one only after the burst has ended
				t.Lag = &lagprofile.Profile{Name: "slow-rotation", Rotation: lagprofile.Fixed(15 * time.Second)}
			}
			return slices.Clone(s.kinds)
		}
	}
}

// outageInRotation returns faults that start rotations, and keep one node down until it needs a snapshot. Random
// bursts seldom do both in that order: most of their power losses are short, or strike a whole Region.
func (t *Trial) outageInRotation() chaos.Schedule {
	quarter := (time.Duration(t.For) / 4).Truncate(time.Millisecond)
	if quarter < faultMargin {
		return nil
	}
	return chaos.Schedule{
		{Kind: chaos.Rotate, At: quarter},
		{Kind: powerLoss, Places: []string{t.Regions[0] + "/3"}, At: quarter, For: min(quarter, longestFault)},
	}
}
