package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/statedb"
	"github.com/meridian-kms/meridian/region/storage/watermark"
)

// This file keeps the node's watermark, and compares its log with those of the Region's nodes on this machine. See
// package watermark.

// keepsWatermark reports whether the node has a watermark. That takes a Raft log that is synced.
func (c *Config) keepsWatermark() bool { return c.Layout != "" && !c.Cluster.Ephemeral }

// watermarkOf returns the watermark of a node of this Region.
func (c *Config) watermarkOf(n layout.Node) watermark.Mark {
	if !c.keepsWatermark() {
		return watermark.Mark{}
	}
	return watermark.Read(c.Layout, n)
}

// withdrawIfContradicted withdraws the node's watermark if err shows that the Region has another history.
func (c *Config) withdrawIfContradicted(err error) {
	if !c.keepsWatermark() || !errors.Is(err, eventlog.ErrContradicted) {
		return
	}
	if err := watermark.Withdraw(c.Layout, c.Node); err != nil {
		c.Logger.Warn("failed to delete this node's watermark", "err", err)
	}
}

// openWatermark records the position of the opened store, unless a majority contradicts it.
func (n *Node) openWatermark() (err error) {
	c := &n.config
	if !c.keepsWatermark() {
		return nil
	}
	if err := n.checkMajority(n.disputants()); err != nil {
		c.withdrawIfContradicted(err)
		return fmt.Errorf("%w; %s", err, contradictedAdvice)
	}

	n.watermark, err = watermark.Open(c.Layout, c.Node)
	if err == nil {
		n.addCleanup(func() { n.watermark.Close() })
		err = n.watermark.Raise(new(n.store.Meta()))
	}
	if err != nil {
		return c.startupError(fmt.Errorf("record the node's watermark: %w", err))
	}
	return nil
}

// raiseWatermark records that the node has applied the log up to m.
func (n *Node) raiseWatermark(m *statedb.Meta) {
	ended := n.config.Machine.HasEnded
	if n.watermark == nil || (ended != nil && ended()) {
		return
	}
	if err := n.watermark.Raise(m); err != nil {
		n.config.Fatal(fmt.Errorf("record the node's watermark: %w", err))
	}
}

// disputants returns the Region's nodes whose watermarks contradict this node's event log.
func (n *Node) disputants() (nodes []layout.Node) {
	view := n.store.View()
	defer view.Close()
	for _, other := range n.reloader.currentRegion().Nodes {
		if n.config.watermarkOf(other).Contradicts(view) {
			nodes = append(nodes, other)
		}
	}
	return nodes
}

// checkMajority returns eventlog.ErrContradicted if most of the Region's voters are among disputants.
func (n *Node) checkMajority(disputants []layout.Node) error {
	voters := n.reloader.currentRegion().Voters()
	var names []string
	for _, voter := range voters {
		if slices.Contains(disputants, voter) {
			names = append(names, voter.Name)
		}
	}
	if len(names) <= len(voters)/2 {
		return nil
	}
	return fmt.Errorf("%w: its event log differs from that of the majority (%s)",
		eventlog.ErrContradicted, strings.Join(names, ", "))
}

// nodeAhead returns the name of a node that has applied an entry after last, the end of a Raft log, or "".
func (n *Node) nodeAhead(last eventlog.Position) string {
	for _, other := range n.reloader.currentRegion().Nodes {
		if n.config.watermarkOf(other).After(last) {
			return other.Name
		}
	}
	return ""
}

// mayElect implements raftlog.Config.MayElect. The candidate must have every entry that a node has applied, and two
// nodes of different histories do not vote for each other.
func (n *Node) mayElect(peer string, last eventlog.Position) bool {
	disputants := n.disputants()
	if err := n.checkMajority(disputants); err != nil { // the others have recorded their watermarks since the start
		n.config.Fatal(err)
		return false
	}
	isDisputed := slices.ContainsFunc(disputants, func(other layout.Node) bool { return other.ID == peer })
	return !isDisputed && n.nodeAhead(last) == ""
}

// watermarkPollInterval is how often checkHistory tests whether the node has reached its leader's watermark.
const watermarkPollInterval = time.Millisecond

// checkHistory stops the node if its leader's watermark contradicts its event log. Raft compares only indexes and
// terms, and two runs of one copy use the same ones for different entries.
func (n *Node) checkHistory(ctx context.Context) error {
	nodes := n.reloader.currentRegion().Nodes
	id := n.log.Leadership().ID
	if id == "" {
		return eventlog.ErrNotLeader
	}
	i := slices.IndexFunc(nodes, func(other layout.Node) bool { return other.ID == id })
	if i < 0 { // it has joined since cluster.json was read
		return nil
	}
	mark := n.config.watermarkOf(nodes[i])
	for n.store.Applied().Index < mark.Index {
		select {
		case <-time.After(watermarkPollInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	view := n.store.View()
	contradicted := mark.Contradicts(view)
	view.Close()
	if !contradicted {
		return nil
	}
	err := fmt.Errorf("%w: its event log differs from that of its leader, %s", eventlog.ErrContradicted, nodes[i].Name)
	n.config.Fatal(err)
	return err
}
