package view

import (
	"slices"

	"github.com/meridian-kms/meridian/replication/relay"
)

// recoveryWaitAdvice names each unreachable Region that blocks r's recovery, and the fence that would end the wait.
func (s *Status) recoveryWaitAdvice(r *RegionStatus) (list []Advice) {
	for _, name := range s.recoveryBlockers(r) {
		a := Advice{About: r.Region}
		a.Problem = "is recovering, and its multi-Region keys reject changes while they wait for " + name
		fence := "fence " + name + " --lost"
		peer := s.regionNamed(name)
		if peer == nil {
			a.Problem += ", which is not in this cluster"
			a.Next = fence
			list = append(list, a)
			continue
		}

		a.Problem += ". Start or reconnect that Region, and fence it only if it is lost for good"
		a.Else = fence + " --accept-data-loss"
		if peer.any(NodeStatus.alive) {
			a.Else += " --force"
		}
		a.ElseCost = "changes to multi-Region keys that only " + name + " has, including imported key material"
		list = append(list, a)
	}
	return list
}

// recoveryBlockers returns the unreachable Regions that r's recovery waits for. If it waits only for reachable ones,
// any other can block it too: a response counts once its sender knows the life of every Region that is not fenced.
func (s *Status) recoveryBlockers(r *RegionStatus) []string {
	if r.RecoveryWait == nil {
		return nil
	}
	isReachable := func(name string) bool {
		peer := s.regionNamed(name)
		isDown := func(l relay.Lag) bool { return l.From == r.Region && l.To == name && l.StaysDown }
		return peer != nil && peer.Leader != "" && !slices.ContainsFunc(s.PendingLinks, isDown)
	}
	blockers := slices.DeleteFunc(slices.Clone(r.RecoveryWait.Awaited), isReachable)
	if len(blockers) > 0 {
		return blockers
	}

	for _, peer := range s.Regions {
		if !isReachable(peer.Region) && !slices.Contains(r.RecoveryWait.Lost, peer.Region) {
			blockers = append(blockers, peer.Region)
		}
	}
	return blockers
}

// regionNamed returns the status of a Region, or nil if the cluster has none of that name.
func (s *Status) regionNamed(name string) *RegionStatus {
	i := slices.IndexFunc(s.Regions, func(r RegionStatus) bool { return r.Region == name })
	if i < 0 {
		return nil
	}
	return &s.Regions[i]
}
