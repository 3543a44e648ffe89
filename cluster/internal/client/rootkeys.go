package client

import (
	"errors"
	"io/fs"

	"github.com/meridian-kms/meridian/region/storage/rootlock"
)

// UnconvertedRootKeys returns the local nodes whose root key has another provider than cluster.json names, as after an
// interrupted change. It skips a node that has lost its root key.
func (c *Client) UnconvertedRootKeys() (names []string, err error) {
	if provider := c.Layout.RootKey; provider != "" {
		if err := rootlock.Check(provider); err != nil { // this binary may lack PKCS#11
			return nil, err
		}
	}
	for _, name := range c.Layout.LocalNodes() {
		note, err := c.Dir.Node(name).Ring().Note()
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if !rootlock.Matches(note, c.Layout.RootKey) {
			names = append(names, name)
		}
	}
	return names, nil
}
