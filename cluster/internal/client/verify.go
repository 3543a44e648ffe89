package client

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup/survivor"
	"github.com/meridian-kms/meridian/cluster/internal/client/freshness"
	"github.com/meridian-kms/meridian/cluster/internal/client/internal/divergence"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/scratch"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/api/audit"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/archive"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// checkpointTimeout bounds how long a node may take to checkpoint its state with hard links.
// Replaying the checkpoint has no timeout, because it takes time proportional to the log's length.
const checkpointTimeout = time.Minute

// slowVerifyThreshold is the replay duration above which Verify prints a progress note for a node.
const slowVerifyThreshold = time.Second

// Verify replays each node's event log and compares the result with the node's stored state. Of any two nodes of a
// Region, one's log must be a prefix of the other's. It also unwraps all key material with each node's key ring. A
// running node is verified from a checkpoint, and a stopped node is opened read-only.
//
// If some nodes cannot be read, Verify returns ErrUnknown with a report that covers the others and
// marks the nodes whose state is damaged.
func (c *Client) Verify(ctx context.Context) (view.Verification, error) {
	v := &verifier{Client: c, data: map[string]dataVerdict{}, pending: map[string][]pendingAdvice{}}
	return v.verify(ctx)
}

func (vr *verifier) verify(ctx context.Context) (view.Verification, error) {
	// Regions exchange signed log heads (position and chain hash). A log that contradicts one was
	// altered. Each node keeps the heads in a file, which must be downloaded if the node is on another host.
	headsFile := filepath.Base(vr.Dir.Node("").Heads()) // the same name in every node's directory
	if err := vr.fetch(ctx, vr.Layout.Nodes(), headsFile); err != nil {
		vr.Note("%v", err) // continue with the log heads that are available locally
	}
	signed := vr.loadSignedHeads() // load the heads first, so that none is newer than the state verified below
	nodes := []view.NodeVerification{}
	logs := map[string]*divergence.Node{}
	unread := map[string]string{}            // error messages by node
	var unchecked, holes []string            // of the nodes' event logs, and of their audit logs
	for _, name := range vr.Layout.Nodes() { // sequentially, because a replay may hold a node's whole state in memory
		if ctx.Err() != nil {
			unread[name] = fmt.Sprintf("%s and the remaining nodes were not verified: %v", name, ctx.Err())
			break
		}
		start := time.Now()
		log := new(divergence.Node)
		n, err := vr.verifyNode(ctx, name, signed, log)
		var lost, uncompared []string
		if err == nil {
			uncompared, err = vr.verifyLife(ctx, &n)
		}
		if slices.ContainsFunc(n.Findings, blamesNode) {
			vr.data[name] = dataBad
		}
		if err == nil {
			lost, err = vr.verifyAuditLog(&n, signed)
		}
		if errors.Is(err, statedb.ErrDamaged) {
			vr.data[name] = dataBad
			delete(vr.pending, name) // the damage replaces the node's other problems
			n = view.NodeVerification{Name: name, Damaged: true}
			vr.addProblem(&n, diagnosis.Problem{Text: err.Error()}, vr.repairAdvice)
			nodes = append(nodes, n)
			continue
		}
		if err != nil {
			unread[name] = fmt.Sprintf("%s: %v", name, err)
			continue
		}
		if took := time.Since(start); took > slowVerifyThreshold {
			vr.Note("%s: %d records replayed in %s", name, n.Seq, took.Round(100*time.Millisecond))
		}
		nodes = append(nodes, n)
		logs[name] = log
		if vr.data[name] != dataBad {
			vr.data[name] = dataGood // unless compareLogs finds otherwise
		}
		unchecked = append(unchecked, uncompared...)
		holes = append(holes, lost...)
	}
	vr.noteHaltedKeys(ctx)
	// Some problems concern no current node: a forked or truncated event log, or a removed node's audit log.
	former := vr.checkFormerAuditLogs(signed)
	vr.countUnapplied(nodes)
	logEnds := nodes
	if len(signed.truncations(nodes)) > 0 {
		var unflushed []string
		logEnds, unflushed = addUnapplied(nodes)
		unchecked = append(unchecked, unflushed...)
	}
	regionProblems := append(signed.contradictions(logEnds), former.problems...)
	unchecked = append(unchecked, vr.compareLogs(nodes, logs)...)

	vr.warnOfUnapplied(ctx, nodes)
	vr.completeProblems(nodes)
	for _, n := range nodes {
		if n.Damaged {
			unread[n.Name] = n.Name + ": " + n.Problems[0]
		}
	}

	failed := func(n view.NodeVerification) bool { return !n.ChainOK || len(n.Findings) > 0 }
	v := view.Verification{Nodes: nodes, Histories: regionProblems}
	v.OK = len(regionProblems) == 0 && !slices.ContainsFunc(nodes, failed)
	_, recoveredForks := signed.forks()
	v.Unchecked = slices.Concat(unchecked, holes, former.unchecked, recoveredForks)
	v.EventLogUnchecked = len(unchecked) > 0
	if len(unread) > 0 {
		v.OK = false
		return v, fmt.Errorf("%w: %s", ErrUnknown, vr.joinInNodeOrder(unread))
	}
	return v, nil
}

func (vr *verifier) joinInNodeOrder(byNode map[string]string) string {
	var messages []string
	for _, name := range vr.Layout.Nodes() {
		if message, ok := byNode[name]; ok {
			messages = append(messages, message)
		}
	}
	return strings.Join(messages, "; ")
}

// countUnapplied sets Unapplied for the stopped nodes.
func (vr *verifier) countUnapplied(nodes []view.NodeVerification) {
	for i, n := range nodes {
		if node, _ := vr.Layout.Node(n.Name); vr.isStopped(*node) {
			nodes[i].Unapplied = survivor.Unapplied(vr.Dir, vr.Layout, *node)
		}
	}
}

// warnOfUnapplied warns of each Region in which a node has records only in its Raft log.
func (vr *verifier) warnOfUnapplied(ctx context.Context, nodes []view.NodeVerification) {
	behind := map[string][]string{} // by Region
	for _, n := range nodes {
		if n.Unapplied > 0 && !n.Damaged { // a damaged node shows no state, and does not start
			region := layout.RegionOf(n.Name)
			behind[region] = append(behind[region], n.Name)
		}
	}

	const format = "the Raft log is ahead of the state shown for %s, so acknowledged writes may be missing%s"
	for _, r := range vr.Layout.Regions {
		if len(behind[r.Name]) == 0 {
			continue
		}
		toStart := r.Name
		if slices.ContainsFunc(r.Nodes, func(n layout.Node) bool { return vr.data[n.Name] != dataGood }) {
			toStart = vr.stoppedGoodNodes(r.Name)
		}
		advice := ""
		if toStart != "" {
			advice = fmt.Sprintf(": run `meridian start %s`, and verify again", toStart)
		}
		freshness.Report(ctx, freshness.Warning(r.Name, format, strings.Join(behind[r.Name], ", "), advice))
	}
}

// addUnapplied returns nodes with each Seq raised by the records that only the node's Raft log has, and a line on
// each such node. A killed node loses the state that it had not flushed, which is no truncation of its event log.
func addUnapplied(nodes []view.NodeVerification) (raised []view.NodeVerification, unchecked []string) {
	raised = slices.Clone(nodes)
	for i, n := range nodes {
		if n.Unapplied == 0 {
			continue
		}
		raised[i].Seq += n.Unapplied
		const format = "event log of %s after record %d: only the Raft log has the rest; run `meridian start %[1]s`"
		unchecked = append(unchecked, fmt.Sprintf(format, n.Name, n.Seq))
	}
	return raised, unchecked
}

// verifyNode verifies one node. It replays the event log, including archived records, and compares the
// result with the stored state; checks the event log against the signed log heads (positions
// and chain hashes) that other Regions received; and unwraps the key material with the node's key ring.
//
// Mismatches are listed in the result's Findings. An error means that a check could not be completed. verifyNode
// fills log for the comparison with the other nodes.
func (vr *verifier) verifyNode(
	ctx context.Context, name string, signed signedHeads, log *divergence.Node,
) (view.NodeVerification, error) {
	path, release, err := vr.stableState(ctx, name) // a checkpoint, if the node may still change its state
	if err != nil {
		return view.NodeVerification{}, err
	}
	defer release()
	node, _ := vr.Layout.Node(name)
	if node.Remote {
		if err := vr.downloadAuditLogs(ctx, []string{name}); err != nil {
			return view.NodeVerification{}, err
		}
	}
	place := keyengine.Place{Partition: arn.PartitionOf(layout.RegionOf(name)), Region: layout.RegionOf(name)}
	archived, err := archive.Open(ctx, vr.Dir.Archive(vr.Layout), place.Region)
	if err != nil {
		return view.NodeVerification{}, err
	}
	heads := signed.of(place.Region)
	stateMachine := observedDomain{region.Domain{Place: place}, &log.Log}
	archivedRecords := archived.Reader(ctx)
	replay, err := statedb.Verify(nil /* OS file system */, path, stateMachine, archivedRecords, heads...)
	if err != nil {
		return view.NodeVerification{}, err
	}
	// A stopped local node with an empty state never flushed it to disk; its data is only in the Raft log.
	if !node.Remote && replay.Meta.Seq == 0 && !process.Node(vr.Dir, name).Alive() {
		return view.NodeVerification{}, fmt.Errorf(
			"the node was killed before it flushed its state to disk: run `meridian start %s` first", name,
		)
	}
	n := view.NodeVerification{
		Name:     name,
		Seq:      replay.Meta.Seq,
		Digest:   replay.Digest.String(), // of the replayed state
		Stored:   replay.Stored.String(), // the digest of the stored state
		ChainOK:  replay.ChainOK,
		Life:     replay.Life,
		Findings: replay.Findings,
		Chain:    hex.EncodeToString(replay.Meta.Chain[:]),
	}
	if err := nameOwners(n.Findings, path, place); err != nil {
		return n, err
	}
	if replay.ArchiveErr != nil { // part of the log could not be read
		vr.Note("%s: the stored state was not compared with a replay of the event log: %v", name, replay.ArchiveErr)
	}
	if replay.Meta.ClusterID != vr.Layout.ID {
		text := fmt.Sprintf("the node's state belongs to a different cluster (%q)", replay.Meta.ClusterID)
		n.Findings = append(n.Findings, diagnosis.Problem{Text: text})
	}
	if vr.isStopped(*node) { // a running node has passed this check
		if err := survivor.CheckWatermark(vr.Dir, vr.Layout, *node); err != nil {
			vr.addProblem(&n, diagnosis.Problem{Text: err.Error()}, vr.repairAdvice)
		}
	}

	*log = divergence.Node{
		Name:    name,
		Life:    n.Life,
		Seq:     n.Seq,
		Index:   replay.Meta.Index,
		Chain:   n.Chain,
		State:   n.Stored,
		Invalid: slices.ContainsFunc(n.Findings, blamesNode),
		Log:     log.Log,
	}
	return n, vr.verifyRing(ctx, &n, path, replay.Meta)
}

// verifyLife checks a node whose state is of a life that a recovery has ended, so that no signed head applies to it.
// Either the recovery made the node, which has yet to apply the record of its new life, or older files were put back.
// A node cannot start from those, because they have its former ID. verifyLife adds that problem to n, and otherwise
// returns a line on what was not checked.
func (vr *verifier) verifyLife(ctx context.Context, n *view.NodeVerification) (unchecked []string, err error) {
	r, _ := vr.Layout.Region(layout.RegionOf(n.Name))
	if n.Life >= r.Life {
		return nil, nil
	}
	node, _ := vr.Layout.Node(n.Name)
	if !node.Remote && !process.Node(vr.Dir, n.Name).Alive() {
		v, err := survivor.Inspect(ctx, vr.Dir, vr.Layout, *node)
		if err != nil {
			return nil, err
		}
		if v.Damage != nil {
			const format = "its state is from before the last recovery of %s, and it cannot start: %v"
			vr.addProblem(n, diagnosis.Problem{Text: fmt.Sprintf(format, r.Name, v.Damage)}, vr.repairAdvice)
			return nil, nil
		}
	}
	const reason = "it does not show the last recovery yet, so no hash that other Regions hold applies to it"
	return []string{"event log of " + n.Name + ": " + reason}, nil
}

// verifyAuditLog checks the audit log of node n against the signed log heads, and adds the result to n. It
// returns a line for each part of the log that a power loss destroyed.
func (c *Client) verifyAuditLog(n *view.NodeVerification, signed signedHeads) (lost []string, err error) {
	node, _ := c.Layout.Node(n.Name)
	check := audit.Check
	if !node.Remote && !process.Node(c.Dir, n.Name).Alive() {
		check = audit.CheckStopped
	}
	result, err := check(c.Dir.Node(n.Name).Audit(), signed.audits[node.ID])
	if err != nil {
		return nil, err
	}
	n.Calls = result.Last
	n.CallsOK = len(result.Problems) == 0
	for _, p := range result.Problems {
		n.Findings = append(n.Findings, diagnosis.Problem{Text: "audit log: " + p})
	}
	for _, hole := range result.Lost {
		lost = append(lost, "audit log of "+n.Name+": "+hole)
	}
	return lost, nil
}

// stableState returns the directory of a version of the node's state that no process is changing: a
// checkpoint if the node is remote or running, and otherwise its own state. release deletes the
// checkpoint.
func (c *Client) stableState(ctx context.Context, name string) (path string, release func(), err error) {
	if node, _ := c.Layout.Node(name); node.Remote {
		copied, remove, err := c.fetchState(ctx, name)
		if err != nil {
			return "", nil, err
		}
		return filepath.Join(copied, "state"), func() { _ = remove() }, nil
	}
	p, running := process.Node(c.Dir, name).Find()
	if !running {
		return c.Dir.Node(name).State(), func() {}, nil
	}
	if p.Paused {
		return "", nil, errors.New("the node is paused: resume or kill it first")
	}
	copied, err := c.checkpoint(ctx, name)
	if err != nil {
		return "", nil, err
	}
	unhold, err := scratch.Lock(copied) // otherwise a restart of the node would delete the checkpoint
	if err != nil {
		return "", nil, err
	}
	release = func() {
		_ = os.RemoveAll(copied)
		unhold()
	}
	return copied, release, nil
}

// checkpoint has a node create a checkpoint of its state and returns the path. The caller deletes
// that path, so a path outside the node's directory is rejected.
func (c *Client) checkpoint(ctx context.Context, name string) (string, error) {
	node, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	cp, err := node.Checkpoint(ctx)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return "", errors.New("the node is still starting: try again when it is ready")
	}
	if err != nil {
		return "", err
	}
	parent, _ := CanonicalDir(filepath.Dir(cp.Path))
	nodeDir, _ := CanonicalDir(string(c.Dir.Node(name)))
	if parent != nodeDir || !strings.HasPrefix(filepath.Base(cp.Path), "checkpoint-") {
		return "", fmt.Errorf("the node created its checkpoint in %s, outside its own directory", cp.Path)
	}
	return cp.Path, nil
}
