package client

import (
	"bufio"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
	"github.com/meridian-kms/meridian/replication"
)

// signedHeads holds the signed log heads (position and chain hash) that Regions have exchanged, as
// stored by the receiving nodes.
type signedHeads struct {
	heads  []receivedHead
	audits map[string][]audit.Head // audit log heads, by the ID of the node that owns the audit log
	nodes  map[string]int          // number of nodes per Region
}

type receivedHead struct {
	replication.Head
	receiver string // the Region that received the head
	ended    bool   // a recovery has ended the life in which it was signed
}

// loadSignedHeads reads the signed event log heads (position and chain hash) that each node has
// received from other Regions. It skips heads with an invalid signature, so that write access to a
// node's directory is not enough to make a Region's log appear tampered with.
func (c *Client) loadSignedHeads() signedHeads {
	h := signedHeads{audits: map[string][]audit.Head{}, nodes: map[string]int{}}
	for _, name := range c.Layout.Nodes() {
		h.nodes[layout.RegionOf(name)]++
		path := c.Dir.Node(name).Heads()
		for _, file := range []string{path + ".old", path} {
			h.read(c.Layout, file, layout.RegionOf(name))
		}
	}
	return h
}

func (h *signedHeads) read(c *layout.Cluster, path, receiver string) {
	f, err := os.Open(path)
	if err != nil { // the node has not received any log head yet
		return
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		var head replication.Head
		if json.Unmarshal(lines.Bytes(), &head) != nil { // a crash can leave a partial line
			continue
		}
		r, ok := c.Region(head.Region)
		signedBy := func(key []byte) bool { return head.Verify(key) == nil }
		if !ok || !slices.ContainsFunc(r.SigningKeys(), signedBy) || len(head.Chain) != 32 {
			continue
		}
		h.heads = append(h.heads, receivedHead{Head: head, receiver: receiver, ended: head.Life < r.Life})
		for _, a := range head.Audits {
			h.audits[a.Node] = append(h.audits[a.Node], audit.Head{Number: a.Number, Hash: hex.EncodeToString(a.Hash)})
		}
	}
}

// of returns the event log heads (position and chain hash) that region signed and sent to its
// peers in its current life.
func (h *signedHeads) of(region string) (heads []statedb.ChainWitness) {
	for _, s := range h.heads {
		if s.Region == region && !s.ended {
			heads = append(heads, statedb.ChainWitness{Life: s.Life, Seq: s.Seq, Chain: [32]byte(s.Chain)})
		}
	}
	return heads
}

// contradictions detects forked and truncated event logs. It reports a Region that signed two
// different chain hashes for one log position, or signed a position that none of its nodes has
// reached.
func (h *signedHeads) contradictions(nodes []view.NodeVerification) []string {
	current, _ := h.forks()
	return append(current, h.truncations(nodes)...)
}

// forks reports each signed head that disagrees with the first one for the same log position. A Region that runs
// from an older copy forks its log, and a recovery repairs that, so the forks of earlier lives are listed apart.
func (h *signedHeads) forks() (current, recovered []string) {
	type position struct {
		region    string
		life, seq uint64
	}
	current = []string{}
	first := map[position]receivedHead{}
	for _, s := range h.heads {
		at := position{s.Region, s.Life, s.Seq}
		other, known := first[at]
		switch {
		case !known:
			first[at] = s
		case string(other.Chain) == string(s.Chain):
		case s.ended:
			recovered = append(recovered, fmt.Sprintf(
				"event log of %s before its recovery: it signed two hashes of record %d, as an older copy does",
				s.Region, s.Seq,
			))
		default:
			current = append(current, fmt.Sprintf(
				"%s forked its event log: it signed one hash of record %d for %s and a different one for %s",
				s.Region, s.Seq, other.receiver, s.receiver,
			))
		}
	}
	return current, slices.Compact(recovered)
}

// truncations reports each Region that signed a log position beyond the end of all its nodes' logs.
// It skips a Region unless all of its nodes were read.
func (h *signedHeads) truncations(nodes []view.NodeVerification) (found []string) {
	last := map[string]view.NodeVerification{} // by Region: the node whose log is furthest ahead
	read := map[string]int{}                   // by Region: the number of nodes that were read
	for _, n := range nodes {
		r := layout.RegionOf(n.Name)
		read[r]++
		if n.Life > last[r].Life || (n.Life == last[r].Life && n.Seq > last[r].Seq) {
			last[r] = n
		}
	}
	truncated := map[string]bool{}
	for _, s := range h.heads {
		if s.ended { // see verifyLife
			continue
		}
		newest := last[s.Region]
		allRead := read[s.Region] == h.nodes[s.Region]
		if allRead && newest.Life == s.Life && newest.Seq < s.Seq && !truncated[s.Region] {
			truncated[s.Region] = true
			found = append(found, fmt.Sprintf(
				"%s truncated its event log: it sent %s a signed hash of record %d, but its nodes end at record %d",
				s.Region, s.receiver, s.Seq, newest.Seq,
			))
		}
	}
	return found
}
