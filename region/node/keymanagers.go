package node

import (
	"github.com/meridian-kms/meridian/region/customstore/hsm"
	"github.com/meridian-kms/meridian/region/customstore/keymanager"
	"github.com/meridian-kms/meridian/region/customstore/xks"
	"github.com/meridian-kms/meridian/region/layout"
	"github.com/meridian-kms/meridian/region/peer/network"
	"github.com/meridian-kms/meridian/region/peer/trust"
)

// loadKeyManagers returns a factory for clients of a Region's custom key store backends. XKS
// proxies that require mutual TLS get a client certificate issued by the cluster's CA.
func loadKeyManagers(
	dir layout.Dir, region string, self *trust.Identity, nw network.Network,
) (func(keymanager.Settings) keymanager.Manager, error) {
	certificate, err := self.ExternalClientCert(xks.KMSName(region))
	if err != nil {
		return nil, err
	}
	return func(store keymanager.Settings) keymanager.Manager {
		if store.Cluster != "" {
			return hsm.Open(dir.HSMs(), store)
		}
		return xks.New(store, xks.Options{Routes: dir.XKSRoutes(), Certificate: certificate, Dial: nw.DialContext})
	}, nil
}
