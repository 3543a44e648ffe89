package view

import (
	"strconv"
	"strings"

	"github.com/meridian-kms/meridian/region/storage/diagnosis"
)

// Verification is the result of `meridian verify`, which replays every node's event log.
type Verification struct {
	OK    bool               `json:"ok"`
	Nodes []NodeVerification `json:"nodes"`
	// Histories lists the forks and truncations detected from the Regions' signed log heads (see
	// replication.Head), and the problems in the audit logs of former nodes.
	Histories []string `json:"histories"`
	// Unchecked lists the logs, or parts of them, that could not be compared with a signed log head or with
	// another node, and the records that a power loss destroyed or a recovery gave up. OK does not cover them.
	Unchecked []string `json:"unchecked,omitempty"`
	// EventLogUnchecked means that Unchecked has the event log of a current node.
	EventLogUnchecked bool `json:"-"`
}

// NodeVerification is the result of verifying one node.
type NodeVerification struct {
	Name    string `json:"name"`
	Seq     uint64 `json:"seq"`
	Digest  string `json:"digest"` // digest of the state rebuilt by replaying the log
	Stored  string `json:"stored"` // digest of the state stored on disk
	ChainOK bool   `json:"chainOk"`
	// Calls is the number of records in the node's audit log. CallsOK means that none was modified,
	// removed or reordered.
	Calls    uint64   `json:"calls"`
	CallsOK  bool     `json:"callsOk"`
	Problems []string `json:"problems"`
	// Unwrapped is the number of key materials that the node's key ring decrypted.
	Unwrapped int `json:"unwrapped"`
	// Unapplied is the number of records after Seq that a stopped node has only in its Raft log.
	Unapplied uint64 `json:"unapplied,omitempty"`
	// Damaged means that the node's state is corrupt and could not be read. The results above are then unset,
	// except Problems and Unapplied.
	Damaged bool   `json:"damaged,omitempty"`
	Chain   string `json:"-"`
	Life    uint64 `json:"-"`
	// Findings has the facts of each of Problems, for Meridian's own commands.
	Findings []diagnosis.Problem `json:"-"`
}

// Text renders the output of `meridian verify`: any problems that concern a whole Region, such as a forked
// log, then what was not checked, then a row per node. STATE shows whether replaying the event log reproduces
// the stored state, and CHAIN whether the log's hash chain is intact.
// CALLS counts the audit log's records.
func (v *Verification) Text() string {
	var b strings.Builder
	for _, h := range v.Histories {
		b.WriteString("HISTORY: " + h + "\n")
	}
	for _, u := range v.Unchecked {
		b.WriteString("NOT CHECKED: " + u + "\n")
	}
	return b.String() + Table(func(row func(string, ...any)) {
		row("NODE\tSEQ\tSTATE\tCHAIN\tCALLS\tDIGEST")
		for _, n := range v.Nodes {
			if n.Damaged {
				row("%s\t-\tDAMAGED\t-\t-\t-", n.Name)
				continue
			}
			state, chain := "good", "good"
			calls := strconv.FormatUint(n.Calls, 10)
			if len(n.Problems) > 0 || n.Digest != n.Stored { // digests of the replayed and the stored state
				state = "BAD"
			}
			if !n.ChainOK {
				chain = "BROKEN"
			}
			if !n.CallsOK {
				calls = "BROKEN"
			}
			if n.Seq == 0 && state == "good" && chain == "good" {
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
