package operate

import (
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// createAuthority creates the cluster's certificate authority, with which its processes
// authenticate each other over mutual TLS.
func createAuthority(d layout.Dir, c *layout.Cluster) (err error) {
	if c.Authority, err = trust.Create(d.AuthorityKey()); err != nil {
		return err
	}
	// Other users fetch the bundle from the gateway.
	return layout.WriteText(d.AuthorityBundle(), trust.Bundle(c.Authority), 0o600)
}

// ensureAuthority adds a certificate authority to a cluster that an earlier release created without
// one. It fails while any process runs, because that process could not talk to peers that
// use TLS.
func (c *Cluster) ensureAuthority(running func() bool) error {
	if len(c.snapshot().Authority) > 0 {
		return nil
	}
	return c.update(func(file *layout.Cluster) error {
		if len(file.Authority) > 0 {
			return nil
		}
		if running() {
			return errUnauthenticated(file)
		}
		c.Note("creating a certificate authority: the cluster's processes now communicate over TLS")
		file.DevelopmentKeysStay = true
		return createAuthority(c.Dir, file)
	})
}
