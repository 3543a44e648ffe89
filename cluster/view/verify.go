package view

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/region/layout"
)

// Verification is what a replay of every node's log found.
type Verification struct {
	OK    bool               `json:"ok"`
	Nodes []NodeVerification `json:"nodes"`
	// Histories are what contradicts itself in what the Regions said of their histories (see replication.Head), and what is wrong with
	// the records of calls of nodes that are gone.
	Histories []string `json:"histories"`
}

// NodeVerification is what it found in one node.
type NodeVerification struct {
	Name    string `json:"name"`
	Seq     uint64 `json:"seq"`
	Digest  string `json:"digest"` // of the state that its log leads to
	Stored  string `json:"stored"` // of the state on its disk
	ChainOK bool   `json:"chainOk"`
	// Calls is how many calls the node's record has; CallsOK says that none was changed, dropped or moved.
	Calls    uint64   `json:"calls"`
	CallsOK  bool     `json:"callsOk"`
	Problems []string `json:"problems"`
	// Unwrapped is the number of key materials that the node's key ring decrypted.
	Unwrapped int `json:"unwrapped"`
	// Damaged means that the node's state is corrupt and could not be read. Only Name and Problems are set.
	Damaged bool   `json:"damaged,omitempty"`
	Chain   string `json:"-"`
	Life    uint64 `json:"-"`
}

// Text is what `verify` prints.
func (v *Verification) Text() string {
	var b strings.Builder
	for _, h := range v.Histories {
		b.WriteString("HISTORY: " + h + "\n")
	}
	return b.String() + Table(func(row func(string, ...any)) {
		row("NODE\tSEQ\tSTATE\tCHAIN\tCALLS\tDIGEST")
		for _, n := range v.Nodes {
			if n.Damaged {
				row("%s\t-\tDAMAGED\t-\t-\t-", n.Name)
				continue
			}
			state, chain, calls := "good", "good", strconv.FormatUint(n.Calls, 10)
			if len(n.Problems) > 0 || n.Digest != n.Stored {
				state = "BAD"
			}
			if !n.ChainOK {
				chain = "BROKEN"
			}
			if !n.CallsOK {
				calls = "BROKEN"
			}
			if n.Seq == 0 && state+chain == "goodgood" {
				row("%s\t-\tempty\t-\t%s\t-", n.Name, calls)
				continue
			}
			row("%s\t%d\t%s\t%s\t%s\t%.16s", n.Name, n.Seq, state, chain, calls, n.Digest)
			for _, p := range n.Problems {
				row("  %s", p)
			}
		}
	})
}

// VerificationOf compares nodes with each other, and says whether all is as it must be.
func VerificationOf(nodes []NodeVerification, histories []string) Verification {
	differ(nodes)
	v := Verification{OK: len(histories) == 0, Nodes: nodes, Histories: histories}
	for _, n := range nodes {
		v.OK = v.OK && n.ChainOK && len(n.Problems) == 0
	}
	return v
}

// differ finds nodes of a Region that hold different states at the same place of the log.
func differ(nodes []NodeVerification) {
	type place struct {
		region string
		seq    uint64
	}
	first := make(map[place]*NodeVerification)
	for i := range nodes {
		n := &nodes[i]
		if n.Damaged {
			continue
		}
		at := place{layout.RegionOf(n.Name), n.Seq}
		other, ok := first[at]
		if !ok {
			first[at] = n
			continue
		}
		if other.Stored != n.Stored || other.Chain != n.Chain {
			n.Problems = append(n.Problems, fmt.Sprintf("at seq %d it holds another state than %s", n.Seq, other.Name))
		}
	}
}
