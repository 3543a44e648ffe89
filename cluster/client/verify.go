package client

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/meridian-kms/meridian/cluster/process"
	"github.com/meridian-kms/meridian/cluster/view"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/arn"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/archive"
	"github.com/meridian-kms/meridian/region/audit"
	"github.com/meridian-kms/meridian/region/control"
	"github.com/meridian-kms/meridian/region/keystore"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/scratch"
)

// checkpointTime bounds how long a node may take to copy its state, which it does by links to its files. How long the
// replay of the copy takes has no bound: it is as long as the log.
const checkpointTime = time.Minute

// verifiedSlowly is how long a node's replay must take before a note tells how long it took.
const verifiedSlowly = time.Second

// Verify replays the event log of every node and compares what it leads to with what the node holds, and with the
// other nodes of its Region. A node that runs makes a copy for that; one that does not is opened without changing
// it. Verify also unwraps all key material with each node's key ring. With ErrUnknown the report covers the nodes that
// could be read, and marks those whose state is damaged.
func (c *Client) Verify(ctx context.Context) (view.Verification, error) {
	heads := filepath.Base(c.Dir.Node("").Heads())
	if err := c.fetch(ctx, c.File.Nodes(), heads); err != nil {
		c.Note("%v", err) // it is looked at as far as it can be read
	}
	told := c.histories() // first: the nodes may go on meanwhile
	nodes := []view.NodeVerification{}
	var unread []string
	for _, name := range c.File.Nodes() { // one after the other: each may take the memory of a whole state
		if ctx.Err() != nil {
			unread = append(unread, fmt.Sprintf("%s and further nodes: %v", name, ctx.Err()))
			break
		}
		begun := time.Now()
		n, err := c.verifyNode(ctx, name, told)
		if errors.Is(err, keystore.ErrDamaged) {
			err = fmt.Errorf("%w. %s", err, c.repairAdvice(name))
			nodes = append(nodes, view.NodeVerification{Name: name, Damaged: true, Problems: []string{err.Error()}})
		}
		if err != nil {
			unread = append(unread, fmt.Sprintf("%s: %v", name, err))
			continue
		}
		if took := time.Since(begun); took > verifiedSlowly {
			c.Note("%s: %d records replayed in %s", name, n.Seq, took.Round(100*time.Millisecond))
		}
		nodes = append(nodes, n)
	}
	v := view.VerificationOf(nodes, append(told.contradictions(nodes), c.gone()...))
	if len(unread) > 0 {
		v.OK = false
		return v, fmt.Errorf("%w: %s", ErrUnknown, strings.Join(unread, "; "))
	}
	return v, nil
}

func (c *Client) verifyNode(ctx context.Context, name string, told histories) (view.NodeVerification, error) {
	path := c.Dir.Node(name).State()
	node, _ := c.File.Node(name)
	if node.Remote {
		copied, remove, err := c.fetchState(ctx, name)
		if err != nil {
			return view.NodeVerification{}, err
		}
		defer remove()
		if err := c.fetch(ctx, []string{name}, filepath.Base(c.Dir.Node(name).Audit())); err != nil {
			return view.NodeVerification{}, err
		}
		path = filepath.Join(copied, "state")
	} else if p, ok := process.Node(c.Dir, name).Find(); ok {
		if p.Paused {
			return view.NodeVerification{}, fmt.Errorf("it is paused: resume or kill it first")
		}
		copied, err := c.checkpoint(ctx, name)
		if err != nil {
			return view.NodeVerification{}, err
		}
		release, err := scratch.Hold(copied) // or the node removes it if it starts meanwhile
		if err != nil {
			return view.NodeVerification{}, err
		}
		defer release()
		defer os.RemoveAll(copied)
		path = copied
	}
	place := keyengine.Place{Partition: arn.PartitionOf(layout.RegionOf(name)), Region: layout.RegionOf(name)}
	past, err := archive.Open(ctx, c.Dir.Archive(c.File), place.Region)
	if err != nil {
		return view.NodeVerification{}, err
	}
	r, err := keystore.Verify(nil, path, region.Domain{Place: place}, past.Past(ctx), told.of(place.Region)...)
	if err != nil {
		return view.NodeVerification{}, err
	}
	if !node.Remote && r.Meta.Seq == 0 && !process.Node(c.Dir, name).Lives() { // what it wrote last is in its Raft log alone
		return view.NodeVerification{}, fmt.Errorf("it does not run, and was killed before its state was on its disk: `meridian start %s` first", name)
	}
	calls, err := audit.Check(c.Dir.Node(name).Audit(), told.audits[node.ID])
	if err != nil {
		return view.NodeVerification{}, err
	}
	n := view.NodeVerification{
		Name: name, Seq: r.Meta.Seq, Digest: r.Digest.String(), Stored: r.Stored.String(),
		ChainOK: r.ChainOK, Calls: calls.Last, CallsOK: len(calls.Problems) == 0, Life: r.Life, Problems: append([]string{}, r.Problems...), Chain: hex.EncodeToString(r.Meta.Chain[:]),
	}
	if r.Unread != nil {
		c.Note("%s: the state was not compared with what its history leads to: %v", name, r.Unread)
	}
	for _, p := range calls.Problems {
		n.Problems = append(n.Problems, "record of calls: "+p)
	}
	if r.Meta.ClusterID != c.File.ID {
		n.Problems = append(n.Problems, fmt.Sprintf("it holds the state of cluster %q", r.Meta.ClusterID))
	}
	return n, c.verifyRing(ctx, &n, path)
}

// repairAdvice returns the next step for a node whose files cannot be used.
func (c *Client) repairAdvice(name string) string {
	if r, ok := c.File.Region(layout.RegionOf(name)); ok && len(r.Voters()) == 1 && r.Voters()[0].Name == name {
		return fmt.Sprintf("It is the only voting node of %[1]s, so use a backup: `meridian recover-region %[1]s --accept-data-loss --backup FILE --keyring FOLDER`", r.Name)
	}
	return fmt.Sprintf("Next: `meridian replace %s`", name)
}

// checkpoint makes a node copy its state. It accepts only a path in the node's own folder, because the copy is deleted afterwards.
func (c *Client) checkpoint(ctx context.Context, name string) (string, error) {
	node, err := control.Connect(c.Network, c.Dir, name)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTime)
	defer cancel()
	cp, err := node.Checkpoint(ctx)
	if errors.Is(err, syscall.ECONNREFUSED) {
		return "", errors.New("it is still starting: try again when it answers")
	}
	if err != nil {
		return "", err
	}
	made, _ := Folder(filepath.Dir(cp.Path))
	if home, _ := Folder(string(c.Dir.Node(name))); made != home || !strings.HasPrefix(filepath.Base(cp.Path), "checkpoint-") {
		return "", fmt.Errorf("the node made its copy in %s: not in its folder", cp.Path)
	}
	return cp.Path, nil
}
