package main

import (
	"slices"
	"testing"
	"time"
)

func TestApplyTimesFollowARecovery(t *testing.T) {
	var a applyTimes
	a.add(1, 2, time.Unix(10, 0)) // a batch of two records
	a.add(1, 4, time.Unix(11, 0))
	a.add(1, 3, time.Unix(12, 0)) // a follower
	a.add(2, 3, time.Unix(20, 0)) // the snapshot of a backup
	a.add(2, 4, time.Unix(21, 0))
	var got []int64
	for seq := range uint64(4) {
		got = append(got, a.of(seq+1).Unix())
	}
	if want := []int64{10, 10, 20, 21}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
