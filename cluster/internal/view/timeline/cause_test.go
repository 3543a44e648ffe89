package timeline

import (
	"testing"

	"github.com/meridian-kms/meridian/region/adminapi"
)

// TestConsequences checks that a request's effects are followed into another Region, and that
// unrelated requests on the same key are excluded.
func TestConsequences(t *testing.T) {
	event := func(region string, seq uint64, request string, from *Origin) *Entry {
		return &Entry{Event: adminapi.Event{Region: region, Seq: seq, Key: "k", RequestID: request}, From: from}
	}
	history := []struct {
		*Entry
		follows bool
	}{
		{event("a", 1, "made", nil), false},
		{event("a", 2, "replicated", nil), true},
		{event("b", 7, "", &Origin{Region: "a", Seq: 2, Message: "record 1.1", Time: "then"}), true},
		{event("b", 8, "", nil), true}, // an automatic follow-up that completes the replica
		{event("a", 3, "", &Origin{Region: "b", Seq: 8}), true},
		{event("a", 4, "disabled", nil), false},
		{event("b", 9, "", &Origin{Region: "a", Seq: 4}), false},
	}
	for _, cause := range []string{"replicated", "a/2"} {
		c := NewConsequences(cause)
		for _, h := range history {
			if c.Add(h.Entry) != h.follows {
				t.Errorf("cause %s: Add(%s/%d) = %v", cause, h.Region, h.Seq, !h.follows)
			}
		}
	}
}
