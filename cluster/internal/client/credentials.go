package client

import (
	"fmt"

	"github.com/meridian-kms/meridian/cluster/internal/view"
	"github.com/meridian-kms/meridian/keyengine/identity"
	"github.com/meridian-kms/meridian/region/api/sessions"
	"github.com/meridian-kms/meridian/region/layout"
)

// DevelopmentKeys reports whether the cluster accepts the development access key "test", and why.
func (c *Client) DevelopmentKeys() (sessions.Development, error) {
	identities, err := layout.Load(c.Dir.IdentityFile(), identity.MaxBytes, nil, identity.Parse)
	if err != nil { // nodes keep using the last valid identity file
		last, lastErr := layout.Load(layout.LastIdentity(c.Dir.IdentityFile()), identity.MaxBytes, nil, identity.Parse)
		if lastErr == nil && last != nil {
			identities, err = last, nil
		}
	}
	return sessions.DevelopmentKeys(c.Layout, identities), err
}

// NeedDevelopmentKeys returns an error if the development access key "test" is disabled. The error
// message names user as the command that needs the key.
func (c *Client) NeedDevelopmentKeys(user string) error {
	keys, err := c.DevelopmentKeys()
	if err == nil && !keys.Enabled {
		err = fmt.Errorf("%s needs the access key %s, which is disabled: %s", user, view.DevAccessKey, keys.Reason)
	}
	return err
}
