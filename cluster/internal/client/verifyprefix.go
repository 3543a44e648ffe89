package client

import (
	"github.com/meridian-kms/meridian/cluster/internal/client/internal/divergence"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// An observedDomain is a Region's state machine that also keeps a fingerprint of each record that [statedb.Verify]
// reads.
type observedDomain struct {
	region.Domain
	log *divergence.Log
}

// ObserveRecord is called by statedb.Verify.
func (d observedDomain) ObserveRecord(s statedb.Stored) {
	d.log.Add(s.Seq, s.Index, s.Term, s.Chain, s.Digest)
}

// compareLogs adds a problem to each of nodes that disagrees with another node of its Region, and returns the
// comparisons that were impossible. logs holds the nodes that could be read, by name.
func (vr *verifier) compareLogs(nodes []view.NodeVerification, logs map[string]*divergence.Node) (unchecked []string) {
	for _, r := range vr.Layout.Regions {
		var read []*divergence.Node
		for _, name := range r.Names() {
			if log := logs[name]; log != nil {
				read = append(read, log)
			}
		}

		findings := divergence.Find(read, len(r.Nodes))
		for i := range nodes {
			n := &nodes[i]
			finding, found := findings[n.Name]
			if !found {
				continue
			}
			vr.data[n.Name] = dataBad
			problem := diagnosis.Problem{Text: finding.Problem, Record: finding.Record}
			switch {
			case !finding.Outvoted:
				problem.Disputants = finding.Opponents
				n.Findings = append(n.Findings, problem)
			case finding.HasOwnRecord && !logs[n.Name].Invalid:
				vr.addProblem(n, problem, vr.forkAdvice)
			default:
				vr.addProblem(n, problem, vr.repairAdvice)
			}
		}
		unchecked = append(unchecked, divergence.Uncompared(read)...)
	}
	return unchecked
}
