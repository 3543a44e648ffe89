package membership

import (
	"bytes"
	"context"
	"fmt"

	"github.com/meridian-kms/meridian/cluster/operate/datadir"
	"github.com/meridian-kms/meridian/keyengine/keyring"
	"github.com/meridian-kms/meridian/region/adminapi"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// RegionRing opens a Region's key ring from any running node other than except, and verifies it
// against the public keys in cluster.json.
func (m *Manager) RegionRing(region *layout.Region, except string) (*keyring.Ring, error) {
	_, ring, err := m.findRing(region, except)
	return ring, err
}

// findRing is like RegionRing, but also returns the node whose ring it opened.
func (m *Manager) findRing(region *layout.Region, except string) (layout.Node, *keyring.Ring, error) {
	reasons := fmt.Errorf("cannot copy the key ring: no other node of %s is running", region.Name)
	for _, n := range region.Nodes {
		if n.Name == except || (!n.Remote && !m.node(n.Name).Alive()) {
			continue
		}
		ring, err := m.NodeRing(n)
		if err != nil {
			reasons = fmt.Errorf("key ring of node %s: %w", n.Name, err)
			continue
		}
		public := ring.Public()
		sameOwner := ring.ClusterID() == m.Layout.ID && ring.Region() == region.Name
		sameKeys := bytes.Equal(public.Signing, region.SigningKey) && public.NKey == region.NKey
		if !sameOwner || !sameKeys {
			reasons = fmt.Errorf("the key ring of node %s does not match the public keys of %s in cluster.json",
				n.Name, region.Name)
			continue
		}
		return n, ring, nil
	}
	return layout.Node{}, nil, reasons
}

// NodeRing opens the key ring of one node. A remote node's ring is fetched into memory and never
// written to the local disk.
func (m *Manager) NodeRing(n layout.Node) (*keyring.Ring, error) {
	if !n.Remote {
		return datadir.OpenRing(m.Dir.Node(n.Name))
	}
	ctx, cancel := context.WithTimeout(context.Background(), changeTimeout)
	defer cancel()
	node, err := adminapi.Connect(m.Network, m.Dir, n.Name)
	if err != nil {
		return nil, err
	}
	files, err := node.Ring(ctx)
	if err != nil {
		return nil, err
	}
	names := layout.NodeDir("").Ring()
	root := files[names.Root]
	defer clear(root)
	return rootlock.ReadRing(ctx, root, files[names.Keystore], rootlock.SecretsFromEnv())
}
