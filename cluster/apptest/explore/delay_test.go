package explore

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLockstepEndsIfTheOtherInstanceIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &lockstep{timeout: time.Minute}
		start := time.Now()
		l.awaitOther(t.Context(), 0)
		if time.Since(start) != 0 {
			t.Error("the first instance had to wait")
		}
		l.awaitOther(t.Context(), 1)
		l.awaitOther(t.Context(), 1)
		if got := time.Since(start); got != time.Minute {
			t.Errorf("the second instance waited for %v, want one timeout", got)
		}
	})
}
