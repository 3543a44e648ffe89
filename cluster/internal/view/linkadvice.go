package view

// blockedLeaderAdvice warns of a leader that cannot write. It names no command, because the leader makes way by itself.
func (r *RegionStatus) blockedLeaderAdvice() []Advice {
	if !r.WritesBlocked {
		return nil
	}
	const problem = "leads, but cannot write until a majority of the voters has connected to it. " +
		"It will hand over to another voter. If this persists, check the network between the Region's nodes"
	return []Advice{{About: r.Leader, Problem: problem}}
}

// downLinkAdvice warns of the links from the Region that are down for no known reason.
func (r *RegionStatus) downLinkAdvice() (list []Advice) {
	for _, to := range r.DownLinks {
		problem := "its link to " + to + " stays down although no fault was injected, so replication waits. " +
			"Check that " + r.Leader + " can connect to the NATS ports of " + to
		list = append(list, Advice{About: r.Region, Problem: problem})
	}
	return list
}
