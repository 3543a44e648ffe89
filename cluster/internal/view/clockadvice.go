package view

import "strings"

// clockAdvice returns the advice for the Region's wrong clocks. No command can set them.
func (r *RegionStatus) clockAdvice() (list []Advice) {
	disputed := ""
	for _, n := range r.Nodes {
		switch {
		case n.Name == r.Leader && n.Clocks.TimeConflict != "":
			problem := "writes wait until a majority of its nodes' clocks agree within five minutes: " +
				n.Clocks.TimeConflict + ". Set the wrong clock, or bring back the missing nodes"
			return []Advice{{About: r.Region, Problem: problem, BlocksWrites: true}}
		case n.Clocks.Outvoted:
			problem := "its system clock is over five minutes wrong, so it rejects valid signatures: " +
				n.Clocks.ClockConflict + ". Set the clock of its machine"
			list = append(list, Advice{About: n.Name, Problem: problem})
		case n.Clocks.ClockConflict != "":
			disputed = n.Clocks.ClockConflict
		}
	}
	if len(list) > 0 || disputed == "" {
		return list
	}
	problem := "its system clocks are over five minutes apart, so a node may reject valid signatures: " +
		disputed + ". Set the wrong clock"
	return []Advice{{About: r.Region, Problem: problem}}
}

// alignmentAdvice returns the advice for the Regions whose time is ahead of the cluster's. Its command is only a
// fallback, because the operator may first have to cancel deletions.
func (s *Status) alignmentAdvice() []Advice {
	var names, leads []string
	var most int64
	for _, r := range s.Regions {
		if r.ClockAheadSeconds > 0 {
			names = append(names, r.Region)
			leads = append(leads, FormatSeconds(r.ClockAheadSeconds))
			most = max(most, r.ClockAheadSeconds)
		}
	}
	if most == 0 {
		return nil
	}
	return []Advice{{
		About: strings.Join(names, " "),
		Problem: "Region time is " + strings.Join(leads, ", ") + " ahead of the cluster's, so the Regions' clocks " +
			"differ. A smaller advance is refused, with a list of the keys that aligning the clocks would delete",
		Else:     "clock advance " + FormatSeconds(most),
		ElseCost: "the keys whose waiting period ends in that time",
	}}
}
