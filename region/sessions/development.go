package sessions

import (
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/layout"
)

// Development describes whether the development access keys ("test" and 12-digit IDs) are accepted.
type Development struct {
	Work bool `json:"work"`
	// Why explains why the keys are disabled, or why enabling them is risky. It is empty if they
	// are enabled safely.
	Why string `json:"why,omitempty"`
}

// DevelopmentKeys decides whether a cluster accepts the development keys, given its active identity
// file. Their secret is public, so by default they work only on loopback. All code that accepts the
// keys or reports their status must use this function.
func DevelopmentKeys(c *layout.Cluster, d *identity.Directory) Development {
	switch open := c.Open(); {
	case !d.Development(c.KeepsDevelopmentKeys()):
		return Development{Why: "the identity file in force has access keys of its own, or turns it off; `developmentKeys: true` in it lets it work"}
	case open && !c.PublicCredentials:
		return Development{Why: "other machines can call, and everybody knows its secret; `--public-credentials` lets it work all the same"}
	case open:
		return Development{Work: true, Why: "other machines can call, and everybody knows its secret"}
	case !d.Development(false):
		return Development{Work: true, Why: "the identity file in force has access keys of its own: so it was when the cluster was made; `developmentKeys: false` in it turns it off"}
	}
	return Development{Work: true}
}
