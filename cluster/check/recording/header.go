package recording

import (
	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/layout"
)

// DescribeAccess notes in h what else than key policies and grants decides a request in the cluster in dir. The checker
// "access" excuses whatever h does not rule out, so a file that cannot be read leaves its fields unset.
func DescribeAccess(h *history.Header, dir layout.Dir) {
	if identities, err := layout.Load(dir.IdentityFile(), identity.MaxBytes, nil, identity.Parse); err == nil {
		h.NoIdentities = identities == nil
		h.NoShares = identities != nil && len(identities.Shares()) == 0
	}
	if file, err := layout.ReadCluster(dir); err == nil { // the setting changes only while the cluster is stopped
		h.NoGrantDelay = file.GrantDelayMillis == nil || *file.GrantDelayMillis == 0
	}
}
