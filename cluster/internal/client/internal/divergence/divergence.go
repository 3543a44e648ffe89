// Package divergence checks that, of any two nodes of a Region, one's event log is a prefix of the other's.
//
// A node that has lost a record can look sound: its hash chain is intact, and its log reproduces its state.
// Only the other nodes show the loss. Users replace the node that this check names, so it blames one side of a
// disagreement only if a majority of the Region's nodes is on the other.
package divergence

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// A Node is what was read of one node.
type Node struct {
	Name  string
	Life  uint64 // the Region's recovery epoch; the logs of two lives need not agree
	Seq   uint64 // of the last applied record
	Index uint64 // of the last applied Raft entry
	// Chain and State are the hashes of the event log and of the stored rows at Seq.
	Chain, State string
	// Invalid is set if the node contradicts its own log or a signed hash of it. Such a node has no vote.
	Invalid bool
	Log     Log
}

// A Log holds the fingerprints of a node's latest consecutive records. The zero value is empty.
type Log struct {
	first   uint64 // sequence number of records[0]
	records []fingerprint
}

// A fingerprint has shortened hashes, because the logs of all nodes are in memory at once.
type fingerprint struct {
	index, term  uint64 // of the record's Raft entry
	chain, state uint64
}

// Add appends a record, given its Raft index and term, and the hashes of the log and of the state after it. A gap in
// the sequence numbers discards the earlier records.
func (l *Log) Add(seq, index, term uint64, chain, state [32]byte) {
	if seq != l.first+uint64(len(l.records)) {
		*l = Log{first: seq}
	}
	shorten := binary.BigEndian.Uint64
	l.records = append(l.records, fingerprint{index, term, shorten(chain[:]), shorten(state[:])})
}

func (l *Log) at(seq uint64) (f fingerprint, ok bool) {
	if seq < l.first || seq-l.first >= uint64(len(l.records)) {
		return fingerprint{}, false
	}
	return l.records[seq-l.first], true
}

// A Finding is the evidence against one node.
type Finding struct {
	Problem   string
	Record    uint64   // the first that differs
	Opponents []string // the nodes on the other side
	// Outvoted is set if the node disagrees with a majority. Otherwise, either side may be right.
	Outvoted bool
	// HasOwnRecord is set if the node is outvoted, and may have acknowledged writes that the majority lacks.
	HasOwnRecord bool
}

// Find compares the nodes that could be read of a Region that has size nodes. It returns the findings by node name.
func Find(nodes []*Node, size int) map[string]Finding {
	findings := map[string]Finding{}
	for _, n := range nodes {
		for _, other := range nodes {
			finding, found := evidenceAgainst(n, other, nodes, size)
			_, hasFinding := findings[n.Name]
			if found && (finding.Outvoted || !hasFinding) {
				findings[n.Name] = finding
			}
		}
	}
	return findings
}

// evidenceAgainst compares n with other, and returns the finding against n, if any.
func evidenceAgainst(n, other *Node, nodes []*Node, size int) (finding Finding, found bool) {
	seq, what := firstDifference(n, other)
	if what == "" {
		return Finding{}, false
	}

	const format = "its %s differs at record %d from that of %s"
	isMajority := func(side []string) bool { return 2*len(side) > size }
	ours := supporters(n, other, seq, nodes)
	theirs := supporters(other, n, seq, nodes)
	switch {
	case isMajority(theirs):
		problem := fmt.Sprintf(format, what, seq, "the majority ("+strings.Join(theirs, ", ")+")")
		hasOwn := what == inLog && n.hasOwnRecord(seq, other)
		if what == inLog && n.lost(seq, other) && !hasOwn {
			problem += ": it has lost a record"
		}
		return Finding{Problem: problem, Record: seq, Opponents: theirs, Outvoted: true, HasOwnRecord: hasOwn}, true
	case isMajority(ours), len(theirs) == 0:
		return Finding{}, false
	}
	problem := fmt.Sprintf(format, what, seq, strings.Join(theirs, ", ")) + ", and no majority shows which is right"
	return Finding{Problem: problem, Record: seq, Opponents: theirs}, true
}

// supporters returns the names of the valid nodes that side with n against opponent on record seq. A node that has not
// reached that record contradicts neither, and so supports neither.
func supporters(n, opponent *Node, seq uint64, nodes []*Node) (names []string) {
	for _, voter := range nodes {
		if !voter.Invalid && differenceAt(voter, opponent, seq) != "" && differenceAt(voter, n, seq) == "" {
			names = append(names, voter.Name)
		}
	}
	return names
}

// What two nodes can disagree on.
const (
	inLog   = "event log"
	inState = "state"
)

// firstDifference returns the first record at which two nodes are known to disagree, and on what.
func firstDifference(a, b *Node) (seq uint64, what string) {
	last := min(a.Seq, b.Seq)
	first := min(max(a.Log.first, b.Log.first), last)
	for seq := first; seq <= last+1; seq++ {
		if what := differenceAt(a, b, seq); what != "" {
			return seq, what
		}
	}
	return 0, ""
}

// differenceAt returns what two nodes are known to disagree on at record seq, or "".
func differenceAt(a, b *Node, seq uint64) string {
	ofA, inA := a.Log.at(seq)
	ofB, inB := b.Log.at(seq)
	sameLife := a.Life == b.Life
	bothHave := sameLife && inA && inB
	bothEnd := a.Seq == seq && b.Seq == seq // in any life
	switch {
	case bothHave && ofA.chain != ofB.chain, bothEnd && a.Chain != b.Chain:
		return inLog
	case bothHave && ofA.state != ofB.state, bothEnd && a.State != b.State:
		return inState
	case sameLife && inA && b.skipped(seq, ofA), sameLife && inB && a.skipped(seq, ofB):
		return inLog
	}
	return ""
}

// skipped reports whether n has applied the Raft entry of another node's record seq without logging it. Until the next
// write, n's log is still a prefix of the other's.
func (n *Node) skipped(seq uint64, record fingerprint) bool {
	return n.Seq < seq && n.Index >= record.index
}

// lost reports whether n had logged fewer records than other when it applied the Raft entry of other's record seq.
func (n *Node) lost(seq uint64, other *Node) bool {
	record, inOther := other.Log.at(seq)
	own, inOwn := n.Log.at(seq)
	cameLater := inOwn && own.index > record.index
	return inOther && (cameLater || n.skipped(seq, record))
}

// hasOwnRecord reports whether n has a record seq, the first that differs, whose Raft entry is none of other's later
// records. If n has merely lost a record, it is.
func (n *Node) hasOwnRecord(seq uint64, other *Node) bool {
	own, ok := n.Log.at(seq)
	if !ok {
		return false
	}
	for later := seq + 1; later <= other.Seq; later++ {
		if record, _ := other.Log.at(later); record.index == own.index && record.term == own.term {
			return false
		}
	}
	return true
}

// Uncompared returns a line for each node that Find cannot compare with some of the nodes that are ahead of it.
func Uncompared(nodes []*Node) (lines []string) {
	for _, n := range nodes {
		var ahead, reasons []string
		for _, other := range nodes {
			if reason := whyIncomparable(n, other); reason != "" {
				ahead = append(ahead, other.Name)
				reasons = append(reasons, reason)
			}
		}
		if len(ahead) == 0 {
			continue
		}
		slices.Sort(reasons)
		lines = append(lines, fmt.Sprintf("event log of %s: it was not compared with that of %s: %s",
			n.Name, strings.Join(ahead, ", "), strings.Join(slices.Compact(reasons), "; ")))
	}
	return lines
}

// whyIncomparable returns why n cannot be compared with a node that is ahead of it, or "". One record that both have is
// enough, because its hash covers all earlier ones.
func whyIncomparable(n, ahead *Node) string {
	if n.Seq == 0 || n.Seq >= ahead.Seq {
		return ""
	}
	if n.Life != ahead.Life {
		return "a recovery of the Region lies between them"
	}
	_, inOwn := n.Log.at(n.Seq)
	_, inOther := ahead.Log.at(n.Seq)
	if !inOwn || !inOther {
		return fmt.Sprintf("record %d could not be read from both", n.Seq)
	}
	return ""
}
