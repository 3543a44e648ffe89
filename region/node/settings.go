package node

import (
	"bytes"
	"context"
	"errors"
	"os"
	"reflect"

	"github.com/meridian-kms/meridian/internal/wake"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// A node reads most settings only at its start. `meridian down` does not reach a remote node, so that one compares its
// settings with the files that the coordinator sends, and starts again by itself.

// ErrNewSettings means that [Run] has stopped a remote node, which the caller must start again in a new process.
var ErrNewSettings = errors.New("a setting has changed that a node reads only at its start")

// startSettings returns c without what a running node follows or ignores. A new field thus causes a restart by default.
func startSettings(c layout.Cluster) layout.Cluster {
	var regions []layout.Region
	for _, name := range c.Names() {
		regions = append(regions, layout.Region{Name: name})
	}
	c.Regions = regions
	c.Level = 0
	c.ClockOffsetSeconds = 0
	c.Backups = nil
	c.Identity = ""
	c.RootKey = "" // only a replacement changes it; see hasOldRootKey
	return c
}

// hasOldSettings reports whether this is a remote node whose files have other settings than it was started with.
func (c *Config) hasOldSettings() bool {
	if !c.Node.Remote || c.Layout == "" {
		return false
	}
	now, err := layout.ReadCluster(c.Layout)
	if err != nil {
		return false
	}
	if own, listed := now.Node(c.Node.Name); !listed || own.ID != c.Node.ID { // it could not start again
		return false
	}
	roots, _ := os.ReadFile(c.Layout.AttestationRoots()) // the file is optional
	return !reflect.DeepEqual(startSettings(*now), startSettings(c.Cluster)) || !bytes.Equal(roots, c.rootsFile)
}

// hasOldRootKey reports whether this is a remote node whose root key has another provider than the cluster's.
func (n *Node) hasOldRootKey() bool {
	if !n.config.Node.Remote {
		return false
	}
	note, err := n.config.Safe.Note()
	return err == nil && !rootlock.Matches(note, n.reloader.layoutOnDisk().RootKey)
}

// wouldUnseal reports whether a new process could open the node's root key without an operator.
func (c *Config) wouldUnseal(ctx context.Context) bool {
	note, err := c.Safe.Note()
	if err == nil && note != "" {
		_, err = rootlock.Open(ctx, note, rootlock.SecretsFromEnv())
	}
	return err == nil
}

// awaitNewSettings reports true once the node should start again with new settings, and false once ctx is done.
func (c *Config) awaitNewSettings(ctx context.Context) bool {
	const sealedPollInterval = 20 * layoutPollInterval // a key provider may be a service
	interval := layoutPollInterval
	for wake.Sleep(ctx, interval) == nil {
		if !c.hasOldSettings() {
			continue
		}
		if c.wouldUnseal(ctx) {
			return true
		}
		if interval != sealedPollInterval {
			c.Logger.Warn("this node keeps its old settings, because it would be sealed after a restart; " +
				"restart and unseal it")
		}
		interval = sealedPollInterval
	}
	return false
}
