package region_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
	"github.com/meridian-kms/meridian/region/peer/lease"
	"github.com/meridian-kms/meridian/replication"
	"github.com/meridian-kms/meridian/replication/lagprofile"
)

// While a lag profile hides an alias's update, requests use its previous target, and must see the changes to that key.
func TestLeaseHolderWaitsForPreviousAliasTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const follower = 2
		settings := new(replication.LiveSettings)
		fx := newLeasedFixture(t, func(c *region.Config) { c.Replication = settings })
		previous := fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
		current := fx.key("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT")
		fx.do(0, "CreateAlias", input("AliasName", "alias/x", "TargetKeyId", previous), nil)
		time.Sleep(time.Second)
		fx.do(0, "UpdateAlias", input("AliasName", "alias/x", "TargetKeyId", current), nil)
		lag, err := lagprofile.Parse([]byte("name: slow\naliases: 30s\n"))
		if err != nil {
			t.Fatal(err)
		}
		if err := settings.Set(replication.Settings{Format: replication.SettingsFormat, Version: 1, Lag: lag}); err != nil {
			t.Fatal(err)
		}
		fx.syncNodes()

		fx.group.PauseApply(follower)
		fx.do(0, "DisableKey", input("KeyId", previous), nil)
		time.AfterFunc(lease.Renew/2, func() { fx.group.ResumeApply(follower) })
		_, _, err = fx.call(follower, "Encrypt", "", input("KeyId", "alias/x", "Plaintext", "aGk="))
		if code(err) != kmsapi.DisabledException {
			t.Errorf("Encrypt returned %v, want DisabledException", err)
		}
	})
}
