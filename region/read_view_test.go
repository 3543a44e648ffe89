package region_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/region"
)

// hookedStore calls a hook before each row is read.
type hookedStore struct {
	region.Store
	before func(row string)
}

func (s hookedStore) Get(key []byte) ([]byte, bool) {
	s.before(string(key))
	return s.Store.Get(key)
}

// TestReadIsAtomic disables a key and changes its description in the middle of a DescribeKey. The
// response must reflect both changes or neither.
func TestReadIsAtomic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var meanwhile func()
		fx := newFixtureWith(t, fixtureConfig{
			place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
			reads: func(_ int, s region.Store) region.Store {
				return hookedStore{s, func(row string) {
					if !strings.HasPrefix(row, "k/") || meanwhile == nil {
						return
					}
					act := meanwhile
					meanwhile = nil
					act()
				}}
			},
		})
		fx.lead(0)
		var created kmsapi.CreateKeyResponse
		fx.do(0, "CreateKey", `{"Description":"old"}`, &created)
		id := *created.KeyMetadata.KeyId
		meanwhile = func() {
			fx.do(0, "DisableKey", fmt.Sprintf(`{"KeyId":%q}`, id), nil)
			fx.do(0, "UpdateKeyDescription", fmt.Sprintf(`{"KeyId":%q,"Description":"new"}`, id), nil)
		}
		var described kmsapi.DescribeKeyResponse
		fx.do(0, "DescribeKey", fmt.Sprintf(`{"KeyId":%q}`, id), &described)
		if meanwhile != nil {
			t.Fatal("the concurrent changes did not run")
		}
		if state, text := *described.KeyMetadata.KeyState, *described.KeyMetadata.Description; (state == kmsapi.KeyStateEnabled) != (text == "old") {
			t.Errorf("torn read: state %s with description %s", state, text)
		}
	})
}
