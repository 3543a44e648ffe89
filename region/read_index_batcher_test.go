package region

import (
	"context"
	"testing"
	"testing/synctest"
)

// A request that is already in flight may return a read index from before a write that the new caller must see.
func TestReadDoesNotJoinReadIndexInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		indexes := make(chan uint64, 2)
		b := readIndexBatcher{fetch: func(context.Context) (uint64, error) { return <-indexes, nil }}
		var got [3]uint64
		for i := range got {
			go func() { got[i], _ = b.do(t.Context()) }()
			synctest.Wait()
		}

		indexes <- 1
		indexes <- 2
		synctest.Wait()
		if want := [3]uint64{1, 2, 2}; got != want {
			t.Errorf("the callers got the read indexes %v, want %v", got, want)
		}
	})
}
