package simulator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/chaos"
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
	ExitOnHungDisk     = "exit of a node whose disk hangs"
)

// A recipe is a short schedule that makes a rare situation likely. Independent random faults almost never
// coincide so closely.
type recipe struct {
	situation string
	regions   int // the least number of Regions
	nodes     int // the least number of nodes per Region
	// faults is a schedule in which A and B stand for two Regions, and N for the number of a node.
	faults string
	tuning Tuning // overrides the seed's SnapshotEvery and PowerLossAt
}

// recipes returns short fault schedules that each make a rare situation likely, with the smallest cluster
// that they need. A line gives a fault's start time, kind, target and duration. A and B stand for two
// random Regions, and N for a random node. "lag" delays replication, which prolongs a rotation or a move
// of the primary (handoff). PowerLossAt delays a power loss until the named write.
func recipes() []recipe {
	// The key ring holds the keys that encrypt a Region's key material. Nodes save it, in the files keystore
	// and root.key, when a Raft term first creates key material. So the first power loss forces a new term,
	// the rotation creates material, and the second power loss waits for the resulting save.
	const saveRing = `0s power-loss A for 500ms
		5s power-loss A/N for 2s
		5300ms rotate`
	return []recipe{{
		situation: ElectionInHandoff, regions: 2, nodes: 3,
		faults: `0s lag by 2s for 6s
			500ms move-primary B
			1s power-loss A/leader for 2s`,
	}, {
		situation: ElectionInRotation, regions: 2, nodes: 3,
		faults: `0s lag by 2s for 6s
			500ms rotate
			1s kill A/leader for 2s`,
	}, {
		situation: ElectionInSkew, regions: 1, nodes: 3,
		faults: `0s skew A/N by 960h for 9s
			500ms isolate A/leader for 3s
			4500ms isolate A/leader for 3s`,
	}, {
		situation: ElectionInSkew, regions: 1, nodes: 3,
		faults: `0s skew A/N by -1h for 9s
			500ms kill A/leader for 3s
			4500ms isolate A/leader for 3s`,
	}, {
		situation: Reelection, regions: 1, nodes: 3,
		faults: `0s starve A/leader by 100ms for 5s
			500ms reelect A`,
	}, {
		situation: ElectionInStall, regions: 1, nodes: 3,
		faults: `0s slow-disk A/leader by 5s for 6s
			700ms isolate A/leader for 5s`,
	}, {
		// A replica that is pending deletion is deleted before its primary can learn of that.
		situation: AdvanceInPartition, regions: 2, nodes: 1,
		faults: `0s isolate B for 3s
			500ms clock ahead 744h
			1500ms rotate`,
	}, {
		situation: SnapshotInRotation, regions: 2, nodes: 3,
		faults: `0s power-loss A/N for 5s
			2s lag by 3s for 7s
			2500ms rotate`,
		tuning: Tuning{SnapshotEvery: 8},
	}, {
		situation: PowerLossInRing, regions: 1, nodes: 1,
		faults: saveRing,
		tuning: Tuning{PowerLossAt: "save keystore"},
	}, {
		situation: PowerLossInRing, regions: 1, nodes: 1,
		faults: saveRing,
		tuning: Tuning{PowerLossAt: "save root.key"}, // the second of the ring's two files
	}, {
		situation: CrashInSnapshot, regions: 1, nodes: 1,
		faults: `0s power-loss A/N for 2s
			300ms rotate`,
		tuning: Tuning{SnapshotEvery: 8, PowerLossAt: "write snapshot"},
	}, {
		situation: CrashInAppend, regions: 1, nodes: 1,
		faults: `0s power-loss A for 2s
			300ms rotate`,
		tuning: Tuning{PowerLossAt: "write entries"},
	}, {
		situation: ExitOnHungDisk, regions: 1, nodes: 3,
		faults: `0s hung-disk A/N for 33s
			300ms rotate`,
	}}
}

// Situations lists the rare situations.
func Situations() []string {
	var names []string
	for _, r := range recipes() {
		names = append(names, r.situation)
	}
	return slices.Compact(names)
}

// aimMargin is the least time before and after a recipe's faults.
const aimMargin = 2 * time.Second

// aim adds a random recipe that suits the trial and uses only the allowed kinds of fault, if there is one.
// It returns the new schedule.
func (t *Trial) aim(r *rand.Rand, schedule chaos.Schedule, allowed []chaos.Kind) chaos.Schedule {
	forbidden := func(f chaos.Fault) bool { return !slices.Contains(allowed, f.Kind) }
	all := recipes()
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	if r.IntN(4) > 0 { // trials of several Regions are costly, so leave the other recipes to those of one
		slices.SortStableFunc(all, func(a, b recipe) int { return b.regions - a.regions })
	}
	for _, chosen := range all {
		if len(t.Regions) < chosen.regions || t.Nodes < chosen.nodes {
			continue
		}
		faults := chosen.schedule(r, t)
		slack := time.Duration(t.For) - endOf(faults) - 2*aimMargin
		if slack < 0 || slices.ContainsFunc(faults, forbidden) {
			continue
		}
		t.Aim = chosen.situation
		t.Tuning.PowerLossAt = chosen.tuning.PowerLossAt
		if n := chosen.tuning.SnapshotEvery; n > 0 {
			t.Tuning.SnapshotEvery = n
		}
		begin := aimMargin + time.Duration(r.Int64N(slack.Milliseconds()+1))*time.Millisecond
		return insert(schedule, faults, begin)
	}
	return schedule
}

// schedule returns the recipe's faults, with random targets and up to 200 ms of jitter.
func (c recipe) schedule(r *rand.Rand, t *Trial) chaos.Schedule {
	faults, err := chaos.ParseSchedule(c.faults)
	if err != nil {
		panic(fmt.Sprintf("the recipe for %q: %v", c.situation, err))
	}
	a := r.IntN(len(t.Regions))
	b := (a + 1) % len(t.Regions)
	targets := strings.NewReplacer("A", t.Regions[a], "B", t.Regions[b], "N", fmt.Sprint(1+r.IntN(t.Nodes)))
	for i := range faults {
		f := &faults[i]
		f.At += time.Duration(r.IntN(200)) * time.Millisecond
		for j, place := range f.Places {
			f.Places[j] = targets.Replace(place)
		}
	}
	return faults
}

// insert adds faults to a schedule at the time begin. It removes the faults that would overlap them, because
// a Region has only one node fault at a time, and the others wait.
func insert(schedule, faults chaos.Schedule, begin time.Duration) chaos.Schedule {
	var before, after chaos.Schedule
	for _, f := range schedule {
		switch {
		case f.At+f.For < begin:
			before = append(before, f)
		case f.At > begin+endOf(faults):
			after = append(after, f)
		}
	}
	for i := range faults {
		faults[i].At += begin
	}
	return slices.Concat(before, faults, after)
}
