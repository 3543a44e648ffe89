package view

import "github.com/meridian-kms/meridian/region/layout"

// contradicted reports whether the node has stopped because it has applied entries that its Region's log lacks.
func (n NodeStatus) contradicted() bool { return n.ExitReason == "contradicted" }

// ForkRepair says how to keep the records that only the named node has. The text is the predicate of a sentence.
func ForkRepair(node string) string {
	region := layout.RegionOf(node)
	return "may be the only node with some acknowledged writes. To keep those, and lose the ones that it lacks, run " +
		"`meridian stop " + region + "`, move the other nodes' directories away, and run " +
		"`meridian recover-region " + region + " --accept-data-loss`"
}

// forgottenAdvice returns the advice for a leaderless Region whose watermarks prevent every election, and otherwise the
// zero Advice. All of its nodes that can run must be running.
func (r *RegionStatus) forgottenAdvice() Advice {
	if r.any(func(n NodeStatus) bool { return n.Disputed }) {
		const problem = "cannot elect a leader, because its nodes have different histories"
		return Advice{About: r.Region, Problem: problem, Next: "verify"}
	}
	mayLead := func(n NodeStatus) bool { return n.alive() && n.Behind == "" }
	if r.voters(mayLead) > 0 || r.any(NodeStatus.inaccessible) { // --force would skip such a node
		return Advice{}
	}
	return Advice{
		About: r.Region,
		Problem: "cannot elect a leader, because no running voter has all that the Region has applied, " +
			"as happens when older files are put back",
		Next: "recover-region " + r.Region + " --accept-data-loss --force",
		Cost: costNewest,
	}
}
