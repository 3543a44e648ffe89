package plain

import (
	"encoding/json"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/view/timeline"
)

func TestCustomKeyStoreEvents(t *testing.T) {
	for _, c := range []struct{ event, data, change string }{
		{"CustomStoreCreated", `{"ref":{"id":"cks-1"}}`, "created"},
		{"StoreConnectionChanged", `{"ref":{"id":"cks-1"},"connection":{"state":"CONNECTED"}}`, "connected"},
	} {
		var e timeline.Entry
		e.Region = "us-east-1"
		e.Type = c.event
		e.Data = json.RawMessage(c.data)
		want := "us-east-1 changed the custom key store cks-1: " + c.change
		if got := new(Narrator).Event(&e); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
