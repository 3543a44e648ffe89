package divergence

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// node returns a node whose log has one record for each letter, at consecutive Raft indexes. A dot is a Raft entry
// without a record. The state follows from the log, except that it is wrong from an upper-case letter on.
func node(entries string) *Node {
	n := &Node{Life: 1}
	var chain, state [32]byte
	for _, entry := range entries {
		n.Index++
		if entry == '.' {
			continue
		}
		n.Seq++
		chain = sha256.Sum256(fmt.Append(chain[:], strings.ToLower(string(entry))))
		state = sha256.Sum256(fmt.Append(state[:], entry))
		n.Log.Add(n.Seq, n.Index, 1, chain, state)
	}
	n.Chain = string(chain[:])
	n.State = string(state[:])
	return n
}

func invalid(n *Node) *Node {
	n.Invalid = true
	return n
}

func recovered(n *Node) *Node {
	n.Life++
	return n
}

// retaining drops the records before first, as if they had been archived and deleted.
func retaining(first uint64, n *Node) *Node {
	all := n.Log
	n.Log = Log{}
	n.Log.Add(1, 1, 1, [32]byte{}, [32]byte{}) // what could be read of the archive
	for seq := first; seq <= n.Seq; seq++ {
		n.Log.Add(seq, 0, 1, [32]byte{}, [32]byte{})
	}
	copy(n.Log.records, all.records[first-1:])
	return n
}

func TestFind(t *testing.T) {
	const format = "its %s differs at record %d from that of "
	outvoted := func(what string, seq int, by string) Finding {
		problem := fmt.Sprintf(format+"the majority (%s)", what, seq, by)
		return Finding{Problem: problem, Record: uint64(seq), Opponents: strings.Split(by, ", "), Outvoted: true}
	}
	lost := func(seq int, by string) Finding {
		f := outvoted(inLog, seq, by)
		f.Problem += ": it has lost a record"
		return f
	}
	forked := func(seq int, by string) Finding {
		f := outvoted(inLog, seq, by)
		f.HasOwnRecord = true
		return f
	}
	tied := func(seq int, with string) Finding {
		problem := fmt.Sprintf(format+"%s, and no majority shows which is right", inLog, seq, with)
		return Finding{Problem: problem, Record: uint64(seq), Opponents: strings.Split(with, ", ")}
	}
	long := strings.Repeat("x", 10_000)

	for name, tc := range map[string]struct {
		nodes      []*Node
		unread     int // further nodes of the Region
		want       map[string]Finding
		uncompared []string
	}{
		"nodes that lag": {nodes: []*Node{node("ab.cd"), node("ab."), node("ab"), node("")}},
		"first node is behind and lost a record": {
			nodes: []*Node{node("a.c"), node("abcd"), node("abcde")},
			want:  map[string]Finding{"1": lost(2, "2, 3")},
		},
		"node is ahead and lost a record": {
			nodes: []*Node{node("ab"), node("a.cde"), node("abc")},
			want:  map[string]Finding{"2": lost(2, "1, 3")},
		},
		"node is far behind": {
			nodes: []*Node{node("ab" + long), node("ab" + long), node("a.x")},
			want:  map[string]Finding{"3": lost(2, "1, 2")},
		},
		"node lost the last record": {
			nodes: []*Node{node("a."), node("ab"), node("ab")},
			want:  map[string]Finding{"1": lost(2, "2, 3")},
		},
		"node applied a record that the others rejected": {
			nodes: []*Node{node("a."), node("ab"), node("a.")},
			want:  map[string]Finding{"2": forked(2, "1, 3")},
		},
		"same log, other state": {
			nodes: []*Node{node("aBc"), node("abcd"), node("abcd")},
			want:  map[string]Finding{"1": outvoted(inState, 2, "2, 3")},
		},
		"two of five agree on a wrong log": {
			nodes: []*Node{node("a.c"), node("a.c"), node("abc"), node("ab"), node("abcd")},
			want:  map[string]Finding{"1": lost(2, "3, 4, 5"), "2": lost(2, "3, 4, 5")},
		},
		"majority and a later tie": {
			nodes: []*Node{node("abc"), node("abd"), node("ax")},
			want:  map[string]Finding{"1": tied(3, "2"), "2": tied(3, "1"), "3": forked(2, "1, 2")},
		},
		"two nodes": {
			nodes: []*Node{node("a.c"), node("abc")},
			want:  map[string]Finding{"1": tied(2, "2"), "2": tied(2, "1")},
		},
		"node that lags has no vote": {
			nodes: []*Node{node("a.c"), node("abc"), node("a")},
			want:  map[string]Finding{"1": tied(2, "2"), "2": tied(2, "1")},
		},
		"two of four are no majority": {
			nodes:  []*Node{node("ax"), node("ax"), node("ab")},
			unread: 1,
			want:   map[string]Finding{"1": tied(2, "3"), "2": tied(2, "3"), "3": tied(2, "1, 2")},
		},
		"invalid nodes outvote nobody": {
			nodes: []*Node{invalid(node("ax")), invalid(node("ax")), node("ab")},
			want:  map[string]Finding{"1": tied(2, "3"), "2": tied(2, "3")},
		},
		"archived difference": {
			nodes: []*Node{retaining(4, node("a.cdef")), node("abcd"), retaining(3, node("abcdef"))},
			want:  map[string]Finding{"1": lost(4, "2, 3")},
		},
		"no record in common": {
			nodes: []*Node{node("ax"), retaining(3, node("abcd")), retaining(4, node("abcd"))},
			uncompared: []string{
				"event log of 1: it was not compared with that of 2, 3: record 2 could not be read from both",
			},
		},
		"different lives": {
			nodes: []*Node{node("ax.."), recovered(node("abc")), node("")},
			uncompared: []string{
				"event log of 1: it was not compared with that of 2: a recovery of the Region lies between them",
			},
		},
		"different lives that end at the same record": {
			nodes: []*Node{node("abx"), recovered(node("abc")), recovered(node("abc"))},
			want:  map[string]Finding{"1": forked(3, "2, 3")},
		},
	} {
		t.Run(name, func(t *testing.T) {
			for i, n := range tc.nodes {
				n.Name = strconv.Itoa(i + 1)
			}
			got := Find(tc.nodes, len(tc.nodes)+tc.unread)
			if diff := cmp.Diff(tc.want, got); len(tc.want)+len(got) > 0 && diff != "" {
				t.Errorf("findings (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(tc.uncompared, Uncompared(tc.nodes)); diff != "" {
				t.Errorf("uncompared (-want +got):\n%s", diff)
			}
		})
	}
}
