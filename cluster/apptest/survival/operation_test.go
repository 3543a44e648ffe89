package survival

import (
	"testing"
	"time"
)

func TestReactionKeepsTheLongestHeldRequest(t *testing.T) {
	var r reaction
	for _, took := range []time.Duration{time.Second, 3 * time.Second, 2 * time.Second} {
		r.addFailure(&request{failed: true, held: true, end: took})
	}
	r.addFailure(&request{end: time.Minute})
	if got := r.longestHeld.end; got != 3*time.Second {
		t.Errorf("the longest held request took %v, want 3s", got)
	}
}
