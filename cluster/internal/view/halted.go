package view

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
)

// halted returns a line for each halted key, with the reason for its alarm.
func (s *Status) halted() (lines []string) {
	for _, r := range s.Regions {
		for _, k := range r.Halted {
			key := arn.Key{Partition: arn.PartitionOf(r.Region), Region: r.Region, Account: k.Account, ID: k.KeyID}
			lines = append(lines, key.String()+": "+k.Reason)
		}
	}
	return lines
}

// needsAlarmRecovery reports whether a key stays halted until the Region is recovered.
func (r *RegionStatus) needsAlarmRecovery() bool {
	return slices.ContainsFunc(r.Halted, func(k keyengine.HaltedKey) bool { return !k.Recovered })
}

// copyBeforeStart turns the advice to start nodes into a fallback, for a Region with halted keys. Its majority runs
// on older files, so a stopped node may have committed entries that they lack, and Raft would overwrite those.
func copyBeforeStart(start Advice) Advice {
	start.Problem += ". A stopped node may have newer files than the running ones, and starting it overwrites them. " +
		"First copy its directory"
	start.Else, start.ElseCost = start.Next, "keys and changes that only the stopped nodes have"
	start.Next = ""
	return start
}

// haltedAdvice returns the advice for the halted keys of a Region that has a leader. The repair is a recovery from the
// Region's own nodes. Its --force would skip a node that cannot be read, so it is advised only while all nodes run.
func (r *RegionStatus) haltedAdvice() []Advice {
	if len(r.Halted) == 0 {
		return nil
	}
	a := Advice{About: r.Region}
	a.Problem = "an alarm has halted " + Count(len(r.Halted), "key") + ", as happens when older files are put back. "
	recovery := "recover-region " + r.Region + " --accept-data-loss --force"

	// A recovery needs the Region without a leader, but can read a remote node only while it runs.
	isRemote := func(n NodeStatus) bool { return n.Host != "" }
	mustStop := func(n NodeStatus) bool { return !isRemote(n) || n.Name != r.Leader }

	switch {
	case !r.needsAlarmRecovery():
		a.Problem += "The Region has been recovered, so the alarm ends shortly"
	case r.any(func(n NodeStatus) bool { return n.State != Running || n.Sealed != "" }):
		a.Problem += "The repair needs all of the Region's nodes. Run `status` again once they are back"
	case r.any(NodeStatus.keyRingDamaged):
		a.Problem += "First repair the key ring, and then run `status` again"
	case r.voters(mustStop) == 0:
		a.Problem += "Stop " + r.Leader + ", copy its directory to this host's data directory, and recover the Region"
		a.Else = recovery
	default:
		a.Problem += "A recovery fetches what is missing from the other Regions, and keeps all that this one has"
		if r.any(isRemote) {
			a.Problem += ". Keep the machines from restarting the stopped nodes until it has finished"
		}
		a.Next = "stop " + strings.Join(r.names(mustStop), " ")
		a.FollowUp = recovery
	}
	return []Advice{a}
}
