package region_test

import (
	"errors"
	"testing"

	"github.com/meridian-kms/meridian/eventlog"
	"github.com/meridian-kms/meridian/eventlog/codec"
	"github.com/meridian-kms/meridian/keyengine"
	"github.com/meridian-kms/meridian/keyengine/format"
	"github.com/meridian-kms/meridian/keyengine/rows"
	"github.com/meridian-kms/meridian/region"
)

// An event written by a newer release fails with format.ErrNewer and leaves the state unchanged.
func TestEventsFromNewerRelease(t *testing.T) {
	known := codec.Encode(keyengine.PeerSeen{Region: "eu-west-1", Life: 2})
	later := known
	later.Version += 7
	for name, e := range map[string]eventlog.Event{
		"unsupported feature level": codec.Encode(keyengine.LevelRaised{Level: keyengine.FeatureLevel + 1}),
		"unknown event version":     later,
		"unknown event type":        {Type: 9999, Version: 1, Body: known.Body},
	} {
		w := new(rows.Memory)
		err := region.Domain{Place: place}.Evolve(w, 1, &eventlog.Record{Events: []eventlog.Event{e}})
		if !errors.Is(err, format.ErrNewer) {
			t.Errorf("%s: Evolve returned %v, want ErrNewer", name, err)
		}
		for k := range w.Scan(nil, nil) {
			t.Errorf("%s: wrote row %q", name, k)
		}
	}
	w := new(rows.Memory)
	for _, e := range []eventlog.Event{known, codec.Encode(keyengine.LevelRaised{Level: keyengine.FeatureLevel})} {
		if err := (region.Domain{Place: place}).Evolve(w, 1, &eventlog.Record{Events: []eventlog.Event{e}}); err != nil {
			t.Error(err)
		}
	}
	if got := keyengine.NewView(w, place).Level(); got != keyengine.FeatureLevel {
		t.Errorf("level %d", got)
	}
}
