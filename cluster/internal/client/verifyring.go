package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/meridian-kms/meridian/cluster/internal/backup/survivor"
	"github.com/meridian-kms/meridian/cluster/internal/process"
	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/internal/fileerr"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/storage/diagnosis"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
	"github.com/meridian-kms/meridian/region/storage/statedb"
)

// ringCheckTimeout bounds how long a node that is not ready may take to unwrap all of its key material.
const ringCheckTimeout = 10 * time.Minute

// verifyRing checks that the key ring of node n, its set of key-encryption keys, unwraps the key material in
// statePath, and records the result in n. It prefers the ring on disk, which the node needs for its next
// start. If that ring is on another machine or locked, the running node does the check with the ring in its
// memory. at is the position of the state in statePath.
func (vr *verifier) verifyRing(ctx context.Context, n *view.NodeVerification, statePath string, at statedb.Meta) error {
	node, _ := vr.Layout.Node(n.Name)
	running := node.Remote || process.Node(vr.Dir, n.Name).Alive()
	var repair adminapi.RingRepair
	if running {
		repair = vr.repairRing(ctx, n.Name)
	}

	ringFiles := vr.Dir.Node(n.Name).Ring()
	// A ring is locked if its root key is encrypted, for example with a passphrase. The key's file then has a
	// plaintext note that describes how to unlock it.
	lockNote, _ := ringFiles.Note() // Open reports an unreadable root key below
	locked := lockNote != ""
	if node.Remote || (locked && running) {
		if repair.Error != "" {
			n.Findings = append(n.Findings, ringOnlyInMemory(n.Name, repair.Error))
		}
		return vr.verifyRingOnNode(ctx, n, at)
	}
	if locked { // and the node is stopped, so try the secrets in this process's environment
		var err error
		ringFiles.Lock, err = rootlock.Open(ctx, lockNote, rootlock.SecretsFromEnv())
		if err != nil {
			return fmt.Errorf("its key material was not checked, because its root key is locked: %w", err)
		}
	}
	ring, err := ringFiles.Open()
	switch {
	case errors.Is(err, format.ErrNewer), fileerr.Inaccessible(err):
		return err // the files may be intact
	case err != nil && running:
		n.Findings = append(n.Findings, ringOnlyInMemory(n.Name, cmp.Or(repair.Error, err.Error())))
		return nil
	case err != nil:
		vr.addProblem(n, diagnosis.Problem{Text: "its key ring cannot be opened: " + err.Error()}, vr.repairAdvice)
		return nil
	}
	return statedb.Read(statePath, func(state rows.Reader) {
		check := region.CheckRing(state, ring)
		failedKey := ""
		if check.Failed > 0 {
			wrong := region.WrongLeaves(state, ring)
			failedKey = wrong[slices.Min(slices.Collect(maps.Keys(wrong)))].KeyID
		}
		vr.recordRingCheck(ctx, n, at, check, failedKey)
	})
}

// nameOwners adds the key's ID to each of problems that concerns key material which the state in statePath has lost.
func nameOwners(problems []diagnosis.Problem, statePath string, place keyengine.Place) error {
	unowned := map[[32]byte]*diagnosis.Problem{} // by material ID
	for i, p := range problems {
		if p.MissingMaterial != nil {
			unowned[*p.MissingMaterial] = &problems[i]
		}
	}
	if len(unowned) == 0 {
		return nil
	}
	return statedb.Read(statePath, func(state rows.Reader) {
		var emptyRotations []keyengine.Ref
		for owner, id := range keyengine.NewView(state, place).Materials() {
			p := unowned[id]
			switch {
			case p == nil, !arn.ValidKeyID(owner.KeyID): // the latter is a custom key store's credential
			case id.IsZero():
				emptyRotations = append(emptyRotations, owner)
			default:
				p.Text += " from key " + owner.KeyID
				p.Keys = []string{owner.KeyID}
				delete(unowned, id)
			}
		}
		if len(emptyRotations) > 0 {
			describeEmptyRotations(unowned[[32]byte{}], emptyRotations, place)
		}
	})
}

// blamesNode reports whether p makes a node's files a worse copy than those of its peers. A rotation without key
// material does not, because the log records it.
func blamesNode(p diagnosis.Problem) bool {
	return p.MissingMaterial == nil || *p.MissingMaterial != [32]byte{}
}

// describeEmptyRotations rewrites the problem of missing material with the zero ID. No material is lost then: releases
// up to 1.9.0 could start a rotation without any. Every node and every later backup has the same damage.
func describeEmptyRotations(p *diagnosis.Problem, keys []keyengine.Ref, place keyengine.Place) {
	var arns []string
	for _, ref := range keys {
		p.Keys = append(p.Keys, ref.KeyID)
		key := arn.Key{Partition: place.Partition, Region: place.Region, Account: ref.Account, ID: ref.KeyID}
		arns = append(arns, key.String())
	}
	p.Text = "an earlier release started a rotation without key material for " + strings.Join(arns, ", ")
	p.Advice = "No key material is lost, and replacing a node does not help. Upgrade all nodes to 1.10.0 or later, " +
		"and rotate each key again at its primary: `aws kms rotate-key-on-demand --key-id ARN`. " +
		"The key must be Enabled; one that is Updating repairs itself when its handoff times out"
}

// ringDamage returns why a running node cannot open its key ring's files. The result is empty if it can, or does
// not respond.
func (c *Client) ringDamage(ctx context.Context, name string) string {
	node, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	damage, _ := node.RingDamage(ctx)
	return damage
}

// repairRing has a running node rewrite its key ring's files from memory if they are damaged. The result is zero if
// the node does not respond.
func (c *Client) repairRing(ctx context.Context, name string) adminapi.RingRepair {
	node, err := adminapi.Connect(c.Network, c.Dir, name)
	if err != nil {
		return adminapi.RingRepair{}
	}
	ctx, cancel := node.WhileReady(ctx, adminTimeout)
	defer cancel()
	repair, _ := node.RepairRing(ctx)
	if repair.Repaired {
		c.Note("warning: %s: its key ring was damaged on disk, and the node has rewritten it from memory", name)
	}
	return repair
}

// ringOnlyInMemory describes a running node whose key ring's files could not be repaired.
func ringOnlyInMemory(name, cause string) diagnosis.Problem {
	return diagnosis.Problem{
		Text: "its key ring cannot be opened: " + cause,
		Advice: "Keep " + name + " running, unless another node or a saved key ring has a good copy. " +
			"The node rewrites the files at the next `meridian verify`, if it can write to its " +
			"directory and finds a file named keystore of mode 0600 there, even an empty one",
	}
}

func (vr *verifier) verifyRingOnNode(ctx context.Context, n *view.NodeVerification, at statedb.Meta) error {
	node, err := adminapi.Connect(vr.Network, vr.Dir, n.Name)
	if err != nil {
		return err
	}
	ctx, cancel := node.WhileReady(ctx, ringCheckTimeout)
	defer cancel()
	check, err := node.CheckRing(ctx)
	if err != nil {
		return fmt.Errorf("check key ring: %w", err)
	}
	vr.recordRingCheck(ctx, n, at, region.RingCheck(check), "")
	return nil
}

// recordRingCheck adds check to n. failedKey is the ID of a key whose material failed, if one is known.
func (vr *verifier) recordRingCheck(
	ctx context.Context, n *view.NodeVerification, at statedb.Meta, check region.RingCheck, failedKey string,
) {
	n.Unwrapped = check.Unwrapped
	if check.Destroyed > 0 && vr.logEndsAt(ctx, n.Name, at) { // no later deletion can explain it
		check.Failed += check.Destroyed
		check.Destroyed = 0
	}
	if check.Failed > 0 {
		const format = "its key ring cannot decrypt %d of %d key materials"
		p := diagnosis.Problem{Text: fmt.Sprintf(format, check.Failed, check.Total())}
		if arn.ValidKeyID(failedKey) {
			p.Text += ", such as that of key " + failedKey
			p.Keys = []string{failedKey}
		}
		vr.addProblem(n, p, vr.wrongRingAdvice)
	}
	// The key ring is read after the node's state and is saved more often, so it may reflect key
	// deletions that the state does not show yet.
	if check.Destroyed > 0 {
		vr.Note("%s: its key ring has destroyed %d of %d key materials that its state still lists; "+
			"this is expected only if keys were just deleted",
			n.Name, check.Destroyed, check.Total())
	}
}

// logEndsAt reports whether a node's Raft log is known to have no entry after the given state. A node that is
// joining does not count, because it gets its key ring before its log.
func (c *Client) logEndsAt(ctx context.Context, name string, state statedb.Meta) bool {
	node, _ := c.Layout.Node(name)
	if node.Remote || process.Node(c.Dir, name).Alive() {
		s, err := c.NodeStatus(ctx, name)
		return err == nil && s.Ready && s.Seq == state.Seq && s.LastIndex == state.Index
	}
	v, err := survivor.Inspect(ctx, c.Dir, c.Layout, *node)
	return err == nil && v.Damage == nil && v.Survives && v.Position.Index == state.Index
}
