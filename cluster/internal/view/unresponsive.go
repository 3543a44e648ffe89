package view

func (n NodeStatus) unresponsive() bool { return n.Unresponsive }

// leaderUnknown reports whether the unresponsive nodes may have a leader that no other node knows of.
func (r *RegionStatus) leaderUnknown() bool {
	responds := func(n NodeStatus) bool { return n.State == Running && !n.Unresponsive }
	runs := func(n NodeStatus) bool { return n.State == Running }
	return r.Leader == "" && r.HasQuorum(runs) && !r.HasQuorum(responds)
}

// unresponsiveAdvice names each unresponsive node. Its command is not a restart: behind a firewall, that fails, and
// ends the node's connections that still work.
func (r *RegionStatus) unresponsiveAdvice() (list []Advice) {
	for _, n := range r.Nodes {
		if !n.Unresponsive {
			continue
		}
		problem := "runs, but does not respond"
		if n.Name == r.Leader {
			problem += ", although the other nodes follow it as their leader"
		}
		problem += ". It may be starting, overloaded or hung, or a firewall may block its internal port. " +
			"A restart helps only if it has hung"
		list = append(list, Advice{About: n.Name, Problem: problem, Else: "logs " + n.Name})
	}
	return list
}
