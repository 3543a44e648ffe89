package waitcause

import (
	"slices"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/faults/linkfault"
	"github.com/meridian-kms/meridian/cluster/internal/view"
)

// checkRegion finds the obstacles inside a Region.
func (f *findings) checkRegion(r view.RegionStatus) {
	goal := f.wait.Goal
	unresponsive := names(r, isUnresponsive)
	if len(unresponsive) > 0 {
		f.symptoms = append(f.symptoms, Reason{Text: sentence(unresponsive, "not responding")})
	}
	if goal == Query || goal == Response {
		f.checkAbsent(r, f.wait.needsNode)
		return
	}

	faults := linkfault.Faults(f.status.Faults).Inside(r.Region)
	var voters, serving []string
	for _, n := range r.Nodes {
		if !n.ReadReplica {
			voters = append(voters, n.Name)
		}
		if !n.ReadReplica && !isAbsent(n) {
			serving = append(serving, n.Name)
		}
	}
	canWrite := r.Leader != "" && !r.WritesBlocked
	// A command that starts nodes does not wait for a leader that cannot be elected.
	needsVotes := !canWrite && goal != Started && len(faults.Electable(serving, len(voters))) == 0
	f.checkAbsent(r, func(n view.NodeStatus) bool { return f.wait.needsNode(n) || (needsVotes && !n.ReadReplica) })

	isPartitioned := func(n view.NodeStatus) bool { return f.wait.needsNode(n) && faults.Separate(n.Name, r.Leader) }
	splitsVotes := len(serving) > len(voters)/2 || len(faults.Electable(voters, len(voters))) == 0
	switch {
	case needsVotes && splitsVotes, slices.ContainsFunc(r.Nodes, isPartitioned):
		f.blocking = append(f.blocking, faults...)
	case canWrite && f.wait.needsReplication(): // an isolated follower does not slow the leader's commits
		f.suspects = append(f.suspects, faults.WithoutPartitions()...)
	default:
		f.suspects = append(f.suspects, faults...)
	}

	unready := names(r, func(n view.NodeStatus) bool { return f.wait.needsNode(n) && !n.Ready && !isUnresponsive(n) })
	switch {
	case r.Leader == "":
		f.symptoms = append(f.symptoms, Reason{Text: r.Region + " has no leader"})
	case r.WritesBlocked:
		f.symptoms = append(f.symptoms, Reason{Text: "the leader of " + r.Region + " cannot write"})
	case len(unready) > 0:
		f.symptoms = append(f.symptoms, Reason{Text: sentence(unready, "not ready")})
	}
}

// checkAbsent finds those of the needed nodes that take no part in their Region.
func (f *findings) checkAbsent(r view.RegionStatus, needed func(view.NodeStatus) bool) {
	withFix := func(verb string) []string {
		return names(r, func(n view.NodeStatus) bool { return needed(n) && f.fixFor(r, n) == verb })
	}
	f.stopped = append(f.stopped, withFix("start")...)
	f.paused = append(f.paused, withFix("resume")...)

	for _, state := range []string{"sealed", "paused", "unreachable", "not running"} {
		others := names(r, func(n view.NodeStatus) bool {
			return needed(n) && absence(n) == state && f.fixFor(r, n) == ""
		})
		if len(others) > 0 {
			f.unfixable = append(f.unfixable, Reason{Text: sentence(others, state)})
		}
	}
}

// fixFor returns "start" or "resume" if that alone brings a node back, and otherwise "". It follows the advice of
// status, which knows when a start would fail or overwrite newer files.
func (f *findings) fixFor(r view.RegionStatus, n view.NodeStatus) string {
	wouldExitAgain := f.status.DiskFull || n.TakenAddress != "" || n.ExitReason != ""
	// Only a running node can report the halted keys that make a start unsafe.
	mayBeUnsafe := f.wait.partial && slices.ContainsFunc(r.Nodes, mayBeRunning)
	if isDown(n) && (wouldExitAgain || mayBeUnsafe) {
		return ""
	}
	for _, a := range f.advice {
		verb, arguments, _ := strings.Cut(a.Next, " ")
		targets := strings.Fields(arguments)
		named := slices.Contains(targets, n.Name) || slices.Contains(targets, r.Region)
		if named && (verb == "start" || verb == "resume") {
			return verb
		}
	}
	return ""
}

// absence returns why a node takes no part in its Region, or "" if it does.
func absence(n view.NodeStatus) string {
	switch {
	case isDown(n):
		return "not running"
	case n.State == view.Paused:
		return "paused"
	case n.State == view.Silent:
		return "unreachable"
	case n.Sealed != "":
		return "sealed"
	}
	return ""
}

func isAbsent(n view.NodeStatus) bool { return absence(n) != "" }

func mayBeRunning(n view.NodeStatus) bool { return n.State == view.Running || n.State == view.Silent }

func isUnresponsive(n view.NodeStatus) bool { return n.State == view.Running && n.Role == "" }

// names returns the names of the matching nodes, or the Region's name if it has several and all match.
func names(r view.RegionStatus, match func(view.NodeStatus) bool) (list []string) {
	for _, n := range r.Nodes {
		if match(n) {
			list = append(list, n.Name)
		}
	}
	if len(list) > 1 && len(list) == len(r.Nodes) {
		return []string{r.Region}
	}
	return list
}
