package sessions

import (
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/layout"
)

// Development describes whether the development access keys ("test" and 12-digit IDs) are accepted.
type Development struct {
	Enabled bool `json:"work"`
	// Reason explains why the keys are disabled, or why enabling them is risky. It is empty if they
	// are enabled safely.
	Reason string `json:"why,omitempty"`
}

// DevelopmentKeys decides whether a cluster accepts the development keys, given its active identity
// file. Their secret is public, so by default they work only on loopback. All code that accepts the
// keys or reports their status must use this function.
//
// The development keys are the built-in access keys, such as "test". The result's Why explains why
// they are disabled or, if they work, why that is risky.
func DevelopmentKeys(c *layout.Cluster, d *identity.Directory) Development {
	exposed := c.Open() // listens on a non-loopback address
	// By default, an identity file with access keys of its own disables the development keys. Clusters that
	// the first release created, or that have no certificate authority, are exempt from that rule.
	permitted := d.Development(c.KeepsDevelopmentKeys())
	const notExempt = false
	permittedWithoutExemption := d.Development(notExempt)
	switch {
	case !permitted:
		return Development{
			Reason: "the active identity file defines its own access keys or disables this one; set " +
				"`developmentKeys: true` in the file to enable it",
		}
	case exposed && !c.PublicCredentials:
		return Development{
			Reason: "the cluster is reachable from other machines and this key's secret is public; " +
				"pass `--public-credentials` to enable it anyway",
		}
	case exposed:
		return Development{
			Enabled: true,
			Reason:  "the cluster is reachable from other machines and this key's secret is public",
		}
	case !permittedWithoutExemption:
		return Development{
			Enabled: true,
			Reason: "the active identity file defines its own access keys, because the cluster was created by a " +
				"release that allowed both; set `developmentKeys: false` in the file to disable it",
		}
	}
	return Development{Enabled: true}
}
