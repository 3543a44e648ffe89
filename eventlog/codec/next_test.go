//go:build nextlevel

package codec

import (
	"testing"

	"github.com/meridian-kms/meridian/keyengine"
)

// TestNextLevel checks that an event uses the newer version, and requires the higher feature level,
// only when it sets the new field.
func TestNextLevel(t *testing.T) {
	for _, c := range []struct {
		mark    string
		version uint8
		level   uint32
	}{
		{version: 1, level: 1},
		{mark: keyengine.NextMark, version: 2, level: keyengine.FeatureLevel},
	} {
		event := keyengine.DescriptionUpdated{Account: "111122223333", KeyID: "k", Description: "d", Mark: c.mark}
		e := Encode(event)
		if e.Version != c.version || Level(e) != c.level {
			t.Errorf("%q: version %d, level %d", c.mark, e.Version, Level(e))
		}
		if decoded, err := Decode(e); err != nil || decoded != keyengine.Event(event) {
			t.Errorf("mark %q: Decode = %+v, %v; want %+v", c.mark, decoded, err, event)
		}
		e.Version = 3
		if _, err := Decode(e); err == nil {
			t.Error("Decode accepted unknown version 3")
		}
	}
}
