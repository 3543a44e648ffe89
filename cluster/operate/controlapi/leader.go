package controlapi

import (
	"net/http"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/fault"
)

// Leadership names the leader of a Region and its followers.
type Leadership struct {
	Leader    string   `json:"leader"`    // empty unless a majority of the voters has just confirmed it
	Followers []string `json:"followers"` // the other voters that are running and not isolated
}

func getLeader(r request, _ none) (Leadership, error) {
	result := Leadership{Followers: []string{}}
	c := r.cluster.Client()
	region, err := c.Region(r.PathValue("region"))
	if err != nil {
		return result, errorf(http.StatusNotFound, "%v", err)
	}
	faults, err := c.Faults()
	if err != nil {
		return result, err
	}

	statuses := c.Statuses(r.Context(), region)
	leader, _ := client.LeaderOf(statuses)
	if leader == "" || isIsolated(leader, region, faults) {
		return result, nil
	}
	if confirmed := client.ConfirmLeader(r.Context(), c, leader); !confirmed {
		return result, nil
	}

	result.Leader = leader
	for _, n := range region.Voters() {
		status, responded := statuses[n.Name]
		running := (responded && !status.Paused) || process.Node(c.Dir, n.Name).Running()
		if n.Name != leader && running && !isIsolated(n.Name, region, faults) {
			result.Followers = append(result.Followers, n.Name)
		}
	}
	return result, nil
}

// isIsolated reports whether a node has other voters in its Region, and is partitioned from each of them.
func isIsolated(node string, region *layout.Region, faults []fault.Rule) bool {
	partitionedFrom := func(peer string) bool {
		partition := fault.Rule{Kind: fault.Partition, A: node, B: peer}
		return slices.ContainsFunc(faults, func(r fault.Rule) bool { return r.ID() == partition.ID() })
	}
	reaches := func(n layout.Node) bool {
		return n.Name != node && !partitionedFrom(n.Name) && !partitionedFrom(region.Name)
	}
	voters := region.Voters()
	return len(voters) > 1 && !slices.ContainsFunc(voters, reaches)
}
