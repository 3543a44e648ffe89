package chaos

import "time"

// A compound fault is the kill of a leader during other faults. Its first fault is the last to end.

// A run begins with one compound fault of each sort. Later ones are rare, because a lost quorum excuses seconds of
// failed requests.
const (
	openingCompounds = 3
	compoundEvery    = 5 // steps of the lane
)

// compound returns the compound fault that precedes the given step of a lane, or nil. The sorts that suit the cluster
// alternate. l may be nil.
func (l *lane) compound(step int, at time.Duration) Schedule {
	if l == nil || (step >= openingCompounds && step%compoundEvery != 0) {
		return nil
	}
	var sorts []func() Schedule
	if l.shape.Nodes >= 3 {
		sorts = append(sorts, l.killWithoutFollower)
	}
	if len(l.shape.Regions) > 1 {
		sorts = append(sorts, l.killDuringPartition)
	}
	if l.shape.Nodes >= 3 {
		sorts = append(sorts, l.loseQuorum)
	}
	if len(sorts) == 0 {
		return nil
	}

	faults := sorts[step%len(sorts)]()
	for i := range faults {
		faults[i].At += at
	}
	return faults
}

// killWithoutFollower makes a follower miss a change of leader. The leader restarts at once, so that even a Region of
// three nodes holds the election while the follower is away.
func (l *lane) killWithoutFollower() Schedule {
	region := l.region()
	away := Fault{Kind: Isolate, Places: []string{region + "/follower"}, For: l.between(1200, 2000)}
	return Schedule{away, killLeader(region, 0, l.between(10, 50))}
}

// killDuringPartition leaves a new leader the messages that its predecessor could not deliver to another Region.
func (l *lane) killDuringPartition() Schedule {
	partition := Fault{Kind: Cut, Places: l.pair(), For: l.between(2000, 3000)}
	return Schedule{partition, killLeader(partition.Places[0], l.between(500, 1000), l.between(10, 1000))}
}

// loseQuorum pauses a follower, and kills the leader and as many other nodes as it takes.
func (l *lane) loseQuorum() Schedule {
	region := l.region()
	away := Fault{Kind: l.shape.pause(), Places: []string{region + "/follower"}, For: l.between(1200, 2000)}
	kill := killLeader(region, 0, l.between(500, 1200))
	if l.shape.Nodes > 4 {
		kill.Places = []string{region + "/majority"}
	}
	return Schedule{away, kill}
}

func killLeader(region string, at, down time.Duration) Fault {
	return Fault{At: at, Kind: Kill, Places: []string{region + "/leader"}, For: down}
}
