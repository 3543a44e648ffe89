package client

import (
	"fmt"
	"strings"

	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
)

// A verifier is one run of [Client.Verify]. It gives its advice last, because the repair of a node depends on which
// of its peers are good.
type verifier struct {
	*Client
	data    map[string]dataVerdict     // by node; a broken audit log does not count, because it is not replicated
	pending map[string][]pendingAdvice // by node
}

// A dataVerdict is what a verifier knows of a node's data.
type dataVerdict int

const (
	dataUnverified dataVerdict = iota // the node could not be read
	dataGood
	dataBad
)

type pendingAdvice struct {
	problem int // index in the node's Findings
	advise  func(node string) string
}

// addProblem adds a problem to n, whose advice completeProblems will get from advise.
func (vr *verifier) addProblem(n *view.NodeVerification, problem diagnosis.Problem, advise func(node string) string) {
	vr.pending[n.Name] = append(vr.pending[n.Name], pendingAdvice{len(n.Findings), advise})
	n.Findings = append(n.Findings, problem)
}

// completeProblems adds the advice to the nodes' Findings, once all nodes are checked, and renders them as Problems.
func (vr *verifier) completeProblems(nodes []view.NodeVerification) {
	for i := range nodes {
		n := &nodes[i]
		for _, p := range vr.pending[n.Name] {
			n.Findings[p.problem].Advice = p.advise(n.Name)
		}
		n.Problems = []string{} // an empty JSON array, not null
		for _, p := range n.Findings {
			n.Problems = append(n.Problems, p.String())
		}
	}
}

// repairAdvice returns the next step for a node whose files cannot be used.
func (vr *verifier) repairAdvice(name string) string {
	r, _ := vr.Layout.Region(layout.RegionOf(name))
	voters := r.Voters()
	if len(voters) == 1 && voters[0].Name == name {
		return fmt.Sprintf("It is the only voting node of %s: run `meridian restart %s`, "+
			"and then `meridian status` for the recovery that keeps the most", r.Name, name)
	}

	available := 0
	var unverified []string
	for _, n := range voters {
		switch {
		case n.Name == name:
		case vr.data[n.Name] == dataGood || !vr.isStopped(n):
			available++
		case vr.data[n.Name] == dataUnverified:
			unverified = append(unverified, n.Name)
		}
	}

	quorum := len(voters)/2 + 1
	switch {
	case available >= quorum:
		return "Next: " + vr.replaceCommands(name)
	case available+len(unverified) >= quorum: // a recovery can lose writes, and may be unnecessary
		return fmt.Sprintf("%s has too few verified nodes to replace it: verify again once %s can be read, "+
			"or else see `meridian recover-region --help`", r.Name, strings.Join(unverified, ", "))
	}
	return fmt.Sprintf("%s has too few good nodes to replace it: see `meridian recover-region --help`", r.Name)
}

// forkAdvice returns the choice of repairs for a node with records that the majority lacks.
func (vr *verifier) forkAdvice(name string) string {
	return "It " + view.ForkRepair(name) + ". To give them up instead, run " + vr.replaceCommands(name)
}

// wrongRingAdvice returns the next step for a node whose key ring does not match its key material.
func (vr *verifier) wrongRingAdvice(name string) string {
	return fmt.Sprintf("If another node of the Region is good, run %s; "+
		"otherwise restore a backup with the key ring that was saved with it", vr.replaceCommands(name))
}

// replaceCommands returns the commands that replace a node, which must be stopped while its peers run.
func (vr *verifier) replaceCommands(name string) string {
	var commands []string
	if process.Node(vr.Dir, name).Alive() {
		commands = append(commands, "`meridian stop "+name+"`")
	}
	if peers := vr.stoppedGoodNodes(layout.RegionOf(name)); peers != "" {
		commands = append(commands, "`meridian start "+peers+"`")
	}
	commands = append(commands, "`meridian replace "+name+"`")
	return strings.Join(commands, ", and then ")
}

// stoppedGoodNodes returns the nodes of a Region that are safe to start, as arguments for `meridian start`.
func (vr *verifier) stoppedGoodNodes(region string) string {
	r, _ := vr.Layout.Region(region)
	var names []string
	for _, n := range r.Nodes {
		if vr.isStopped(n) && vr.data[n.Name] == dataGood {
			names = append(names, n.Name)
		}
	}
	return strings.Join(names, " ")
}

func (vr *verifier) isStopped(n layout.Node) bool {
	return !n.Remote && !process.Node(vr.Dir, n.Name).Alive()
}
