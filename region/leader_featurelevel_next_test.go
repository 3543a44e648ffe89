//go:build nextlevel

package region_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
)

// The next feature level's events are written only after every node supports that level.
func TestLevelRises(t *testing.T) {
	var supported atomic.Uint32
	supported.Store(keyengine.BaseLevel)
	fx := newFixtureWith(t, fixtureConfig{
		place: place, regions: []string{place.Region}, logger: slog.New(slog.DiscardHandler),
		supportedLevel: func(context.Context) (uint32, error) {
			if supported.Load() == 0 {
				return 0, errors.New("a node did not respond")
			}
			return supported.Load(), nil
		},
	})
	fx.lead(0)
	var key kmsapi.CreateKeyResponse
	fx.do(0, "CreateKey", `{}`, &key)
	describe := func() string {
		fx.do(0, "UpdateKeyDescription", input("KeyId", *key.KeyMetadata.KeyId, "Description", "text"), nil)
		var d kmsapi.DescribeKeyResponse
		fx.do(1, "DescribeKey", input("KeyId", *key.KeyMetadata.KeyId), &d)
		fx.do(0, "UpdateKeyDescription", input("KeyId", *key.KeyMetadata.KeyId, "Description", ""), nil)
		return *d.KeyMetadata.Description
	}
	for _, n := range []uint32{keyengine.BaseLevel, 0} {
		supported.Store(n)
		fx.nodes[0].RaiseLevel(t.Context())
		if got := describe(); got != "text" || fx.nodes[0].Level() != keyengine.BaseLevel {
			t.Errorf("before all nodes support the next level: level %d, %q", fx.nodes[0].Level(), got)
		}
	}
	supported.Store(keyengine.FeatureLevel + 1) // the other nodes run an even newer release
	fx.nodes[0].RaiseLevel(t.Context())
	if got := describe(); !strings.HasSuffix(got, keyengine.NextMark) || fx.nodes[0].Level() != keyengine.FeatureLevel {
		t.Errorf("after all nodes support the next level: level %d, %q", fx.nodes[0].Level(), got)
	}
}

// Applying a known event fails if the log has not yet raised the feature level that the event
// requires.
func TestEventsAboveTheLevel(t *testing.T) {
	marked := codec.Encode(keyengine.DescriptionUpdated{Account: "000000000000", KeyID: "k", Mark: "!"})
	early := &eventlog.Record{Events: []eventlog.Event{marked}}
	right := &eventlog.Record{Events: []eventlog.Event{codec.Encode(keyengine.LevelRaised{Level: keyengine.FeatureLevel}), marked}}
	d := region.Domain{Place: place}
	if err := d.Evolve(new(rows.Memory), 1, early); err == nil || errors.Is(err, format.ErrNewer) {
		t.Errorf("above the level: %v", err)
	}
	if err := d.Evolve(new(rows.Memory), 1, right); err != nil {
		t.Errorf("at the level: %v", err)
	}
}
