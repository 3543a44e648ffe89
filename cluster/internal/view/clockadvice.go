package view

// clockAdvice returns the advice for the Region's wrong clocks. No command can set them.
func (r *RegionStatus) clockAdvice() (list []Advice) {
	disputed := ""
	for _, n := range r.Nodes {
		switch {
		case n.Name == r.Leader && n.Clocks.Undecided != "":
			problem := "writes wait until a majority of its nodes' clocks agree within five minutes: " +
				n.Clocks.Undecided + ". Set the wrong clock, or bring back the missing nodes"
			return []Advice{{About: r.Region, Says: problem, Stops: true}}
		case n.Clocks.Outvoted:
			problem := "its system clock is over five minutes wrong, so it rejects valid signatures: " +
				n.Clocks.Disputed + ". Set the clock of its machine"
			list = append(list, Advice{About: n.Name, Says: problem})
		case n.Clocks.Disputed != "":
			disputed = n.Clocks.Disputed
		}
	}
	if len(list) > 0 || disputed == "" {
		return list
	}
	problem := "its system clocks are over five minutes apart, so a node may reject valid signatures: " +
		disputed + ". Set the wrong clock"
	return []Advice{{About: r.Region, Says: problem}}
}
